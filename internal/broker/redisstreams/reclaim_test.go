package redisstreams

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// openMostlyDead returns a store and its topic, which has the streams "live" and "" with 1000 and 3 entries, followed
// by 2 MiB of deleted entries.
func openMostlyDead(t *testing.T) (*Store, *topics.Topic) {
	t.Helper()
	s := openStore(t, Limits{})
	mustDo(t, s, "live", addEntries(1000))
	mustDo(t, s, "", addEntries(3))
	for range 16 {
		mustDo(t, s, "dead", addEntryOf(128<<10))
	}
	mustDo(t, s, "dead", func(t *Txn) { t.Emit(redisstream.Drop()) })
	log, err := s.broker.Lookup(topic)
	if err != nil {
		t.Fatal(err)
	}
	return s, log
}

func addEntryOf(bytes int) func(*Txn) {
	fields := redisstream.AppendStrings(nil, []byte("f"), []byte(strings.Repeat("x", bytes)))
	return func(t *Txn) { t.Emit(redisstream.Add(redisstream.ID{Ms: t.Last.Ms + 1}, fields)) }
}

func alter(t *testing.T, s *Store, setting, value string) {
	t.Helper()
	if _, err := s.broker.(*LocalBroker).Topics.Admin().AlterTopic(t.Context(), topic, map[string]string{setting: value}); err != nil {
		t.Fatal(err)
	}
}

// checkReclaimed checks that the dead entries of openMostlyDead are gone, and that a new store finds the live ones.
func checkReclaimed(t *testing.T, s *Store, log *topics.Topic) {
	t.Helper()
	if n := log.Bytes(); n > minReclaimBytes {
		t.Errorf("the topic still has %d bytes", n)
	}
	fresh := New(t.Context(), s.cfg)
	for key, want := range map[string]int{"live": 1000, "": 3, "dead": 0} {
		got := 0
		if mustDo(t, fresh, key, func(t *Txn) { got = t.Len() }); got != want {
			t.Errorf("stream %q has %d entries, want %d", key, got, want)
		}
	}
}

func TestFailingRewriteNeitherTrimsNorFillsTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, log := openMostlyDead(t)
		mustDo(t, s, "large", addEntryOf(8<<10))
		alter(t, s, "max-value-bytes", "4096") // the entry can no longer be copied
		before := log.Bytes()
		go s.Run()
		virtual.Sleep(30 * time.Second)
		once := log.Bytes()
		virtual.Sleep(4 * time.Minute)
		if n := log.Bytes(); once <= before || n < once || n > once+1<<10 {
			t.Errorf("the topic grew from %d to %d bytes in the first attempt, and to %d in later ones", before, once, n)
		}
		mustDo(t, s, "large", func(t *Txn) { t.Emit(redisstream.Drop()) })
		virtual.Sleep(4 * time.Minute)
		checkReclaimed(t, s, log)
	})
}

// lossyBroker acknowledges its first write without storing it, like the leader of a topic with ack=primary that is
// replaced before it has replicated the write.
type lossyBroker struct {
	Broker
	lost atomic.Bool
}

func (b *lossyBroker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	if b.lost.Swap(true) {
		b.Broker.Produce(req, done)
		return
	}
	version, err := keyindex.ParseVersion(req.If.IfVersion)
	version.Offset += 1 << 20
	done(leader.Result{Version: version}, err)
}

func TestReclaimRepeatsCopiesLostInFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, log := openMostlyDead(t)
		alter(t, s, "ack", "primary")
		go New(t.Context(), Config{Broker: &lossyBroker{Broker: s.broker}}).Run()
		virtual.Sleep(30 * time.Second)
		checkReclaimed(t, s, log)
	})
}
