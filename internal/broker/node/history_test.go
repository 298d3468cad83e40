//go:build ci

package node_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// keyed returns a batch of records with the same key.
func keyed(key string, values ...string) []byte {
	b := batch.NewBuilder(batch.Options{})
	for _, v := range values {
		if err := b.Add(&batch.Record{Key: []byte(key), Value: []byte(v)}); err != nil {
			panic(err)
		}
	}
	return b.Finish()
}

// appendIf appends a batch conditionally and returns the version of its last record.
func appendIf(b *node.Broker, topic string, c keyindex.Condition, raw []byte) (string, error) {
	type result struct {
		leader.Result
		err error
	}
	ch := make(chan result, 1)
	b.Topics.Produce(topics.ProduceRequest{Topic: topic, Batch: raw, If: c}, func(r leader.Result, err error) { ch <- result{r, err} })
	r := <-ch
	return r.Version.String(), r.err
}

// historyOf reads the records of a key.
func historyOf(t testing.TB, b *node.Broker, topic, key string) (list []string) {
	t.Helper()
	start := logreader.Start{}
	for {
		d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: topic, Start: start, Filter: logreader.Filter{Key: []byte(key)}})
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, values(t, d)...)
		if d.AtEnd {
			return list
		}
		start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
	}
}

// Appends with the current version succeed and those with an outdated condition fail, across splits, merges,
// rolls and restarts.
func TestConditionalAppend(t *testing.T) {
	fs := vfs.NewMem()
	b := open(t, fs)
	create(t, b, "log", map[string]string{"key-index": "true", "segment-bytes": "65536"})
	const keys = 8
	want, versions := make([][]string, keys), make([]string, keys)
	for i := range 200 {
		k := i % keys
		key, condition := fmt.Sprint("k", k), keyindex.Condition{IfVersion: versions[k]}
		if versions[k] == "" {
			condition = keyindex.Condition{IfAbsent: true}
		}
		two := []string{fmt.Sprint(i), strings.Repeat("x", 500)}
		version, err := appendIf(b, "log", condition, keyed(key, two...))
		if err != nil {
			t.Fatalf("append %d: %v", i, err)
		}
		want[k], versions[k] = append(want[k], two...), version
		for _, c := range []keyindex.Condition{condition, {IfAbsent: true}} {
			_, err := appendIf(b, "log", c, keyed(key, "no", "no"))
			if status.CodeOf(err) != status.ConditionFailed || !strings.Contains(err.Error(), version) {
				t.Fatalf("append %d, then %+v: %v", i, c, err)
			}
		}
		switch i % 50 {
		case 10, 20:
			err = b.Topics.Admin().SplitTopic(context.Background(), "log", nil)
		case 30:
			err = b.Topics.Admin().MergeTopic(context.Background(), "log")
		case 40:
			if err = b.Close(); err == nil {
				b = open(t, fs)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for k := range keys {
		same(t, historyOf(t, b, "log", fmt.Sprint("k", k)), want[k])
	}
}

// Of several concurrent appends with the same expected version, exactly one succeeds, whichever brokers receive
// them.
func TestConcurrentConditionalAppendsHaveOneWinner(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "log", map[string]string{"key-index": "true"})
		version, err := appendIf(c.nodes[1].Broker, "log", keyindex.Condition{IfAbsent: true}, keyed("k", "0"))
		if err != nil {
			t.Fatal(err)
		}
		want := []string{"0"}
		for i := 1; i <= 20; i++ {
			type result struct {
				leader.Result
				err error
			}
			answers := make(chan result, 3)
			for _, n := range c.nodes {
				n.Topics.Produce(topics.ProduceRequest{Topic: "log", Batch: keyed("k", fmt.Sprint(i)), If: keyindex.Condition{IfVersion: version}},
					func(r leader.Result, err error) { answers <- result{r, err} })
			}
			first := 0
			for range c.nodes {
				switch r := <-answers; {
				case r.err == nil:
					version = r.Version.String()
					first++
				case status.CodeOf(r.err) != status.ConditionFailed:
					t.Fatal(r.err)
				}
			}
			if first != 1 {
				t.Fatalf("%d writers won the first append, want 1", first)
			}
			want = append(want, fmt.Sprint(i))
		}
		for _, n := range c.nodes {
			same(t, historyOf(t, n.Broker, "log", "k"), want)
		}
		if err := c.nodes[0].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "an append after the leader ended", func() bool {
			_, err := appendIf(c.nodes[1].Broker, "log", keyindex.Condition{IfVersion: version}, keyed("k", "last"))
			return err == nil
		})
	})
}

func TestInvalidConditionsAreRejected(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "plain", nil)
	create(t, b, "log", map[string]string{"key-index": "true"})
	keyless, two := batch.NewBuilder(batch.Options{}), batch.NewBuilder(batch.Options{})
	if err := keyless.Add(&batch.Record{}); err != nil {
		t.Fatal(err)
	}
	for _, k := range []string{"a", "b"} {
		if err := two.Add(&batch.Record{Key: []byte(k)}); err != nil {
			t.Fatal(err)
		}
	}
	absent := keyindex.Condition{IfAbsent: true}
	for _, x := range []struct {
		topic string
		c     keyindex.Condition
		raw   []byte
		want  status.Code
	}{
		{"plain", absent, keyed("k", "v"), status.NoKeyIndex},
		{"log", absent, keyless.Finish(), status.InvalidArgument},
		{"log", absent, two.Finish(), status.NotAtomic},
		{"log", keyindex.Condition{IfAbsent: true, IfVersion: "vAQA"}, keyed("k", "v"), status.InvalidArgument},
		{"log", keyindex.Condition{IfVersion: "what"}, keyed("k", "v"), status.InvalidArgument},
		{"log", keyindex.Condition{IfVersion: "vAQA"}, keyed("k", "v"), status.ConditionFailed},
	} {
		if _, err := appendIf(b, x.topic, x.c, x.raw); status.CodeOf(err) != x.want {
			t.Errorf("%s, %+v: %v, want %s", x.topic, x.c, err, x.want)
		}
	}
	if _, err := b.Topics.Admin().AlterTopic(context.Background(), "plain", map[string]string{"key-index": "true"}); status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("enabling the index on an existing log = %v, want invalid_argument", err)
	}
}

// Reading one key skips most records of other keys, including those written before a restart.
func TestKeyHistorySkipsOtherKeys(t *testing.T) {
	fs := vfs.NewMem()
	metrics := prometheus.NewRegistry()
	b := open(t, fs)
	create(t, b, "log", map[string]string{"key-index": "true", "segment-bytes": "4194304"})
	var want []string
	other := strings.Repeat("x", 50_000)
	fill := func(from int) {
		for i := from; i < from+200; i++ {
			if i%70 == 0 {
				want = append(want, fmt.Sprint(i))
				if err := send(b, "log", keyed("k", want[len(want)-1])); err != nil {
					t.Fatal(err)
				}
			}
			if err := send(b, "log", keyed(fmt.Sprint(i), other)); err != nil {
				t.Fatal(err)
			}
		}
	}
	fill(0)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, fs, func(c *node.Config) { c.Registry = metrics })
	fill(200)
	same(t, historyOf(t, b, "log", "k"), want)
	const whole = 400 * 50_000
	if n := scanned(t, metrics); n > whole/10 {
		t.Errorf("%d bytes were read of %d", n, whole)
	}
}

// scanned returns the number of bytes that readers have scanned.
func scanned(t testing.TB, r *prometheus.Registry) int {
	t.Helper()
	return counted(t, r, "quire_fetch_scanned_bytes_total")
}

// counted returns the value of a counter metric.
func counted(t testing.TB, r *prometheus.Registry, name string) int {
	t.Helper()
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return int(f.Metric[0].Counter.GetValue())
		}
	}
	t.Fatal("metric not found:", name)
	return 0
}

// A key whose records were all deleted by retention is absent, both before and after a restart.
func TestTrimmedKeyIsAbsent(t *testing.T) {
	fs := vfs.NewMem()
	soon := func(c *node.Config) { c.MaintenanceInterval = time.Millisecond }
	b := open(t, fs, soon)
	create(t, b, "log", map[string]string{"key-index": "true", "segment-bytes": "65536", "retention-bytes": "65536"})
	first, err := appendIf(b, "log", keyindex.Condition{IfAbsent: true}, keyed("k", "v"))
	if err != nil {
		t.Fatal(err)
	}
	fill := func() {
		t.Helper()
		for i := range 20 {
			if err := send(b, "log", keyed(fmt.Sprint(i), strings.Repeat("x", 10_000))); err != nil {
				t.Fatal(err)
			}
		}
	}
	fill()
	eventually(t, "the record is gone", func() bool { return len(historyOf(t, b, "log", "k")) == 0 })
	if _, err := appendIf(b, "log", keyindex.Condition{IfVersion: first}, keyed("k", "v")); status.CodeOf(err) != status.ConditionFailed {
		t.Errorf("append at the version of a deleted record = %v, want condition_failed", err)
	}
	if _, err := appendIf(b, "log", keyindex.Condition{IfAbsent: true}, keyed("k", "w")); err != nil {
		t.Errorf("IfAbsent append after retention deleted the key: %v", err)
	}
	same(t, historyOf(t, b, "log", "k"), []string{"w"})
	fill()
	eventually(t, "that is gone as well", func() bool { return len(historyOf(t, b, "log", "k")) == 0 })
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, fs, soon)
	if _, err := appendIf(b, "log", keyindex.Condition{IfAbsent: true}, keyed("k", "x")); err != nil {
		t.Errorf("IfAbsent append after a restart: %v", err)
	}
}
