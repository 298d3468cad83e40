package daemon

import (
	"io"
	"net/http"
	"strings"
	"testing"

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
	resp, err := http.Get("http://" + r.http + "/metrics")
	must(err)
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	must(err)
	for _, want := range []string{
		`quire_group_lag_records{group="billing",topic="orders"} 2`,
		`quire_queue_unsettled_records{queue="packing",topic="orders"} 2`,
		`quire_queue_dead_letters{queue="packing",topic="orders"} 1`,
		"quire_disk_free_bytes ",
	} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the metrics have no %s", want)
		}
	}
}
