package redis

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// countCalls returns the number of calls that f and its consequences make to the broker.
func countCalls(b *faultyBroker, f func()) (calls int) {
	b.setHook(func(string, string) error {
		calls++
		return nil
	})
	f()
	virtual.Sleep(time.Second)
	b.setHook(nil)
	return calls
}

func recreateTopic(t *testing.T, b *testBroker, s *Server, topic string) {
	t.Helper()
	if err := b.node.Topics.Admin().DeleteTopic(t.Context(), topic); err != nil {
		t.Fatal(err)
	}
	if err := s.store.CreateTopics(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func (c *pipeClient) expectNext(want string) {
	c.t.Helper()
	if got := c.read(); got != want {
		c.t.Errorf("got %.200s, want %.200s", got, want)
	}
}

func TestBlockedReadersShareOneFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		writer := newServer(t, Config{Service: serviceOf(broker)})
		other, faulty := newFaultyServer(t, broker)
		readers := make([]*pipeClient, 20)
		for i := range readers {
			readers[i] = connect(t, other.server)
			readers[i].send(fmt.Sprintf("xread block 0 streams idle%d $", i))
		}
		virtual.Sleep(time.Second) // the follower checks every stream once when it starts
		write := func() {
			for range 100 {
				writer.do("xadd busy * f v")
			}
		}
		if calls := countCalls(faulty, write); calls > 10 {
			t.Errorf("100 writes to another stream caused %d calls, want at most 10", calls)
		}
		for i, reader := range readers {
			writer.expect(fmt.Sprintf("xadd idle%d 1-1 f v", i), "1-1")
			reader.expectNext(fmt.Sprintf("[[idle%d [[1-1 [f v]]]]]", i))
		}
		synctest.Wait()
		if calls := countCalls(faulty, write); calls > 0 {
			t.Errorf("got %d calls without blocked readers", calls)
		}
	})
}

func TestFollowerCatchesUpAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		writer := newServer(t, Config{Service: serviceOf(broker)})
		reader, faulty := newFaultyServer(t, broker)
		reader.send("xread block 0 streams s $")
		virtual.Sleep(time.Second)
		faulty.setHook(failAlways)
		writer.expect("xadd other 1-1 f v", "1-1") // ends the fetch that began before the outage
		virtual.Sleep(time.Second)
		writer.expect("xadd s 1-1 f v", "1-1")
		virtual.Sleep(time.Second)
		faulty.setHook(nil)
		reader.expectNext("[[s [[1-1 [f v]]]]]")
	})
}

func TestFollowerSurvivesRecreatedTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		writer := newServer(t, Config{Service: serviceOf(broker)})
		reader, faulty := newFaultyServer(t, broker)
		reader.send("xread block 0 streams s $")
		virtual.Sleep(time.Second)
		faulty.setHook(failAlways) // the reader's broker does not see the time without a topic
		writer.expect("xadd other 1-1 f v", "1-1")
		virtual.Sleep(time.Second)
		recreateTopic(t, broker, writer.server, api.RedisStreamTopic)
		writer.expect("xadd s 1-1 f v", "1-1")
		faulty.setHook(nil)
		reader.expectNext("[[s [[1-1 [f v]]]]]")
	})
}

func TestBlockedReadReportsDeletedTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		reader := newServer(t, Config{Service: serviceOf(broker)})
		reader.send("xread block 0 streams s $")
		synctest.Wait()
		if err := broker.node.Topics.Admin().DeleteTopic(t.Context(), api.RedisStreamTopic); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if got := reader.read(); got[0] != '-' || time.Since(began) > time.Second {
			t.Errorf("got %s after %v, want an error at once", got, time.Since(began))
		}
	})
}
