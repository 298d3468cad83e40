package redis

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// heldAppend is an append that the test has yet to pass to the broker.
type heldAppend struct {
	req  topics.ProduceRequest
	done func(leader.Result, error)
}

// holdingBroker holds back as many appends as the test expects, and passes on the later ones.
type holdingBroker struct {
	*testBroker
	held chan heldAppend
	left *int
}

func (b holdingBroker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	if *b.left--; *b.left >= 0 {
		b.held <- heldAppend{req, done}
		return
	}
	b.testBroker.Produce(req, done)
}

// Three clients add an entry each while the appends of the others are in flight. Each case then delivers or loses them.
func TestStreamAppendsInFlightAreAppliedOnceInOrder(t *testing.T) {
	lost := status.New(status.Unknown, "no response")
	overtaken := leader.UnknownOutcome("the retry failed", status.New(status.ConditionFailed, "no predecessor"))
	type script struct {
		// deliver passes an append to the broker. A non-nil error replaces the response.
		deliver func(i int, err error)
		drop    func(i int, err error)
		other   *pipeClient
	}
	for name, c := range map[string]struct {
		run              func(s script)
		replies, entries string
	}{
		"in order": {func(s script) { s.deliver(0, nil); s.deliver(1, nil); s.deliver(2, nil) }, "ok ok ok", "0 1 2"},
		"reversed": {func(s script) { s.deliver(2, nil); s.deliver(1, nil); s.deliver(0, nil) }, "ok ok ok", "0 1 2"},
		"another broker writes first": {func(s script) {
			s.other.do("xadd s * n x")
			s.deliver(0, nil)
			s.deliver(1, nil)
			s.deliver(2, nil)
		}, "ok ok ok", "x 0 1 2"},
		"another broker writes between": {func(s script) {
			s.deliver(0, nil)
			s.other.do("xadd s * n x")
			s.deliver(1, nil)
			s.deliver(2, nil)
		}, "ok ok ok", "0 x 1 2"},
		"a response is lost": {func(s script) { s.deliver(0, nil); s.deliver(1, lost); s.deliver(2, nil) }, "ok may ok", "0 1 2"},
		"a request is lost":  {func(s script) { s.deliver(0, nil); s.drop(1, lost); s.deliver(2, nil) }, "ok may ok", "0 2"},
		"retries overtake":   {func(s script) { s.drop(2, overtaken); s.drop(1, overtaken); s.deliver(0, nil) }, "ok ok ok", "0 1 2"},
		"a first attempt arrives after its retry": {func(s script) {
			s.deliver(0, nil)
			s.deliver(1, overtaken)
			s.deliver(2, nil)
		}, "ok ok ok", "0 1 2"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				broker := openBroker(t)
				holding := holdingBroker{broker, make(chan heldAppend, 3), new(3)}
				other, first := newServer(t, Config{Service: serviceOf(broker)}), newServer(t, Config{Service: serviceOf(holding)})
				var clients []*pipeClient
				var held []heldAppend
				for i := range 3 {
					clients = append(clients, connect(t, first.server))
					clients[i].send(fmt.Sprint("xadd s * n ", i))
					select {
					case a := <-holding.held:
						held = append(held, a)
					case <-time.After(time.Second):
						t.Fatalf("append %d waits for the earlier ones", i)
					}
				}
				drop := func(i int, err error) {
					held[i].done(leader.Result{}, err)
					synctest.Wait()
				}
				c.run(script{other: other, drop: drop, deliver: func(i int, replaced error) {
					broker.Produce(held[i].req, func(res leader.Result, err error) {
						if replaced != nil {
							res, err = leader.Result{}, replaced
						}
						held[i].done(res, err)
					})
					synctest.Wait()
				}})
				var replies []string
				for _, client := range clients {
					switch reply := client.read(); {
					case reply[0] != '-':
						replies = append(replies, "ok")
					case strings.Contains(reply, " may "):
						replies = append(replies, "may")
					default:
						replies = append(replies, reply)
					}
				}
				var entries []string
				all := other.do("xrange s - +")
				for _, rest := range strings.Split(all, "[n ")[1:] {
					entries = append(entries, rest[:1])
				}
				if got := strings.Join(replies, " ") + ", " + strings.Join(entries, " "); got != c.replies+", "+c.entries {
					t.Errorf("got the replies and entries %s, want %s, %s", got, c.replies, c.entries)
				}
				first.expect("xrange s - +", all)
			})
		})
	}
}
