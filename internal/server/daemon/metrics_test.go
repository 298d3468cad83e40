//go:build ci

package daemon

import (
	"bufio"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/record"
)

// The metrics show the backlog of every group and queue, including those without active consumers.
func TestReaderBacklogIsExportedAsMetrics(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	r := start(t, disk)
	c := r.client(t)
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, err := c.Admin().CreateTopic(ctx, "orders", client.TopicConfig{})
	must(err)
	for range 3 {
		_, err = c.Produce(ctx, "orders", record.Record{Value: []byte("1 book")})
		must(err)
	}
	m, err := c.Group("orders", "billing").Join(ctx)
	must(err)
	_, err = m.PollMax(ctx, 1)
	must(err)
	must(m.Commit(ctx))
	must(m.Close())
	jobs, err := c.Queue("orders", "packing").Claim(ctx, 1)
	must(err)
	must(c.Queue("orders", "packing").Reject(ctx, jobs[0].Receipt))
	r.stop()
	must(r.end(t))

	r = start(t, disk)
	values := r.readerMetrics(t)
	for name, want := range map[string]float64{
		`quire_group_lag_records{group="billing",topic="orders"}`:       2,
		`quire_queue_unsettled_records{queue="packing",topic="orders"}`: 2,
		`quire_queue_dead_letters{queue="packing",topic="orders"}`:      1,
	} {
		if values[name] != want {
			t.Errorf("%s is %v, want %v", name, values[name], want)
		}
	}
	if _, ok := values["quire_disk_free_bytes"]; !ok {
		t.Error("the metrics have no quire_disk_free_bytes")
	}
}

// metricValues returns the series on the daemon's metrics page.
func (r *running) metricValues(t *testing.T) map[string]float64 {
	t.Helper()
	resp, err := http.Get("http://" + r.http + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	values := map[string]float64{}
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		name, text, _ := strings.Cut(lines.Text(), " ")
		if value, err := strconv.ParseFloat(text, 64); err == nil {
			values[name] = value
		}
	}
	return values
}

// readerMetrics is like metricValues, but waits for a measurement of the groups and queues that began after the call. A
// slow machine may miss the deadline of one scrape.
func (r *running) readerMetrics(t *testing.T) map[string]float64 {
	t.Helper()
	for since := time.Now(); time.Since(since) < time.Minute; {
		elapsed := time.Since(since).Seconds()
		values := r.metricValues(t)
		if values[`quire_measurement_complete{source="readers"}`] == 1 && values[`quire_measurement_age_seconds{source="readers"}`] <= elapsed {
			return values
		}
	}
	t.Fatal("the groups and queues were not measured within a minute")
	return nil
}

func TestOldestRecordAgeCoversUnreadAndUnacknowledgedRecords(t *testing.T) {
	const group, queue = `quire_group_oldest_record_age_seconds{group="g",topic="t"}`, `quire_queue_oldest_record_age_seconds{queue="q",topic="t"}`
	r := start(t, faultfs.New(faultfs.Config{}))
	c, ctx := r.client(t), t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	_, err := c.Admin().CreateTopic(ctx, "t", client.TopicConfig{})
	must(err)
	before := time.Now()
	_, err = c.Produce(ctx, "t", record.Record{Value: []byte("a")}, record.Record{Value: []byte("b")})
	must(err)
	after := time.Now()
	m, err := c.Group("t", "g").Join(ctx)
	must(err)
	jobs, err := c.Queue("t", "q").Claim(ctx, 2)
	must(err)
	must(c.Queue("t", "q").Ack(ctx, jobs[1].Receipt)) // stores the state, with the first record open

	least := time.Since(after).Seconds() - 0.001 // timestamps are rounded
	values := r.readerMetrics(t)
	for _, name := range []string{group, queue} {
		if most := time.Since(before).Seconds(); values[name] <= max(least, 0) || values[name] > most {
			t.Errorf("%s is %v, want between %v and %v", name, values[name], least, most)
		}
	}

	_, err = m.Poll(ctx)
	must(errors.Join(err, m.Commit(ctx), m.Close(), c.Queue("t", "q").Ack(ctx, jobs[0].Receipt)))
	values = r.readerMetrics(t)
	for _, name := range []string{group, queue} {
		if age, ok := values[name]; !ok || age != 0 {
			t.Errorf("without a backlog, %s is %v (present: %t), want 0", name, age, ok)
		}
	}
}

func TestFailedConditionIsNotProduceError(t *testing.T) {
	r := start(t, faultfs.New(faultfs.Config{}))
	c, ctx := r.client(t), t.Context()
	if _, err := c.Admin().CreateTopic(ctx, "locks", client.TopicConfig{Type: "cache"}); err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		if _, err := c.Cache("locks").Put(ctx, []byte("job"), []byte("me"), client.IfAbsent()); (err == nil) != (i == 0) {
			t.Fatalf("put %d: %v", i, err)
		}
	}
	values := r.metricValues(t)
	for name, want := range map[string]float64{
		"quire_produce_errors_total": 0, "quire_produce_condition_failures_total": 2, `quire_topic_appended_records_total{topic="locks"}`: 1,
	} {
		if values[name] != want {
			t.Errorf("%s is %v, want %v", name, values[name], want)
		}
	}
	if values[`quire_topic_appended_bytes_total{topic="locks"}`] == 0 {
		t.Error("the bytes of a put are not counted")
	}
}
