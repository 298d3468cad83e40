//go:build ci

package node_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func withID(t *testing.T, w leader.KeyWrite, id string) leader.KeyWrite {
	t.Helper()
	if err := w.Identify([]byte(id)); err != nil {
		t.Fatal(err)
	}
	return w
}

func addOnce(t *testing.T, b *node.Broker, key, id string) (res kv.KeyResult) {
	t.Helper()
	eventually(t, "an add", func() bool {
		var err error
		res, err = write(b, withID(t, leader.KeyWrite{Topic: "n", Key: []byte(key), Change: leader.KeyAdd, Delta: 5}, id))
		return err == nil
	})
	return res
}

func TestAddWithMessageIDCountsOnce(t *testing.T) {
	fs := vfs.NewCrashableMem()
	b := open(t, fs)
	createKeyed(t, b, "n", catalog.Counter)
	var firsts []kv.KeyResult
	for i, event := range []func() error{
		func() error { return nil },
		func() error { return b.Topics.Admin().SplitTopic(t.Context(), "n", nil) },
		func() error { fs = fs.CrashClone(vfs.CrashCloneCfg{}); b = open(t, fs); return nil },
		func() error { return b.Topics.Admin().CompactTopic(t.Context(), "n") },
		func() error { return b.Topics.Admin().MergeTopic(t.Context(), "n") },
		func() error { fs = fs.CrashClone(vfs.CrashCloneCfg{}); b = open(t, fs); return nil },
	} {
		for k := range 4 { // one ID for several keys
			res := addOnce(t, b, fmt.Sprint("key", k), fmt.Sprint("job", i))
			if res.Repeated || res.Sum != int64(5*(i+1)) {
				t.Fatalf("job %d, key %d: %+v", i, k, res)
			}
			res.Repeated = true
			firsts = append(firsts, res)
		}
		if err := event(); err != nil {
			t.Fatal(err)
		}
		for n, want := range firsts {
			if got := addOnce(t, b, fmt.Sprint("key", n%4), fmt.Sprint("job", n/4)); got != want {
				t.Fatalf("after event %d, the retry of add %d returns %+v, want %+v", i, n, got, want)
			}
		}
	}
}

func TestMessageIDsTakeNoProducerSlots(t *testing.T) {
	b := open(t, vfs.NewMem())
	createKeyed(t, b, "n", catalog.Counter)
	const adds, inFlight = producers.MaxProducers + 1000, 2000
	results := make(chan error, inFlight)
	for i := range adds + inFlight {
		if i >= inFlight {
			if err := <-results; err != nil {
				t.Fatal(err)
			}
		}
		if i < adds {
			w := withID(t, leader.KeyWrite{Topic: "n", Key: []byte("total"), Change: leader.KeyAdd, Delta: 1}, fmt.Sprint(i))
			b.Keys.WriteKey(w, func(_ kv.KeyResult, err error) { results <- err })
		}
	}
	if res := addOnce(t, b, "total", "0"); !res.Repeated || res.Sum != 1 {
		t.Errorf("the retry of the first add returns %+v", res)
	}
}

func TestRetriedPutAndDeleteDoNotUndoLaterWrites(t *testing.T) {
	b := open(t, vfs.NewMem())
	createKeyed(t, b, "c", catalog.Cache)
	for _, w := range []leader.KeyWrite{
		{Topic: "c", Key: []byte("k"), Value: []byte("first"), Condition: keyindex.Condition{IfAbsent: true}},
		{Topic: "c", Key: []byte("k"), Change: leader.KeyDelete},
	} {
		first, err := write(b, withID(t, w, "job"))
		if err != nil || first.Repeated {
			t.Fatalf("change %d: %+v, %v", w.Change, first, err)
		}
		put(t, b, "c", "k", "later")
		again, err := write(b, withID(t, w, "job"))
		if got := value(t, b, "c", "k"); err != nil || again.Version != first.Version || got != "later" {
			t.Errorf("the retry of change %d returns %+v, %v, and leaves %q", w.Change, again, err, got)
		}
	}
}

func TestMessageIDSurvivesFailover(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		createKeyed(t, c.nodes[0].Broker, "n", catalog.Counter)
		addOnce(t, c.nodes[1].Broker, "k", "a")
		addOnce(t, c.nodes[2].Broker, "k", "b")
		if err := c.nodes[0].Close(); err != nil {
			t.Fatal(err)
		}
		for _, m := range c.nodes[1:] {
			if res := addOnce(t, m.Broker, "k", "a"); !res.Repeated || res.Sum != 5 {
				t.Errorf("the retry returns %+v", res)
			}
		}
	})
}

func TestNewSessionFencesEveryRange(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", nil)
		for range 2 {
			if err := c.nodes[0].Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
				t.Fatal(err)
			}
		}
		var old batch.Producer
		for i := range 2 {
			id, session, err := c.nodes[1].Topics.Sessions().OpenProducer("t", "billing")
			if err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				old = batch.Producer{ID: id, Session: session, KeyRange: keyspace.Full()}
			}
		}
		if err := c.nodes[0].Close(); err != nil { // the next leaders read the fences from the log
			t.Fatal(err)
		}
		for k := range 20 {
			var got produceResult
			eventually(t, "an outcome", func() bool {
				got = <-produceAsync(c.nodes[2].Broker, "t", sequences(old, 1, 1, fmt.Sprint("key", k)))
				return got.err == nil || !status.Lookup(status.CodeOf(got.err)).Retryable
			})
			if status.CodeOf(got.err) != status.ProducerFenced {
				t.Fatalf("key %d of the old session: %v", k, got)
			}
		}
	})
}

func TestLongUploadIsRememberedByRangesThatItLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem(), func(c *node.Config) { c.MaintenanceInterval = time.Minute })
		create(t, b, "t", nil)
		if err := b.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		const lines = 40
		for range 2 {
			u := topics.Upload{Request: topics.ProduceRequest{Topic: "t", UploadKey: "u"}, Produce: b.Topics.Produce, Window: 2 * time.Minute}
			u.Position = func(h *batch.Producer, v *batch.View) ident.Position { return producers.RecordOf(h, v).Position }
			for line := uint64(1); line <= lines; line++ {
				h := batch.Producer{ID: producers.UploadID("u"), Session: producers.UploadSession, Floor: line - 1, Prev: line - 1, KeyRange: keyspace.Full()}
				if err := u.Append(sequences(h, line, line, fmt.Sprint("key", min(line, 10)))); err != nil {
					t.Fatal(err)
				}
				virtual.Sleep(10 * time.Second)
			}
		}
		if got, _ := readAll(t, b, "t", logreader.Start{}, 0); len(got) != lines {
			t.Errorf("uploading %d lines twice produced %d records", lines, len(got))
		}
	})
}
