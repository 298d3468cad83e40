package redis

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
)

// pipeline sends the commands in one write and returns their replies.
func (c *pipeClient) pipeline(commands ...string) (replies []string) {
	c.t.Helper()
	if _, err := c.nc.Write([]byte(strings.Join(commands, "\r\n") + "\r\n")); err != nil {
		c.t.Fatal(err)
	}
	for range commands {
		replies = append(replies, c.read())
	}
	return replies
}

func TestPipelineEqualsSeparateCommands(t *testing.T) {
	commands := []string{
		"xadd k 1-1 f v", "type k", "exists k", "incr k", "mget k", "setnx k 1", "del k", "get k", "set k 1", "xadd k 2-1 f v", "incr k", "get k",
		"del k", "xadd k 3-1 f v", "set k 100000000 xx", "xlen k", "incr k", "getdel k", "type k", "xlen k", "append k ab", "setrange k 4 c",
		"strlen k", "incr k", "pexpireat k 4102444800001", "append k d", "pexpiretime k", "set k v ex 0", "getex k persist", "ttl k",
	}
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		got := c.pipeline(commands...)
		c.expect("flushall", "OK")
		for i, command := range commands {
			if want := c.do(command); got[i] != want {
				t.Errorf("command %d, %s: got %q in a pipeline and %q by itself", i, command, got[i], want)
			}
		}
		if got[26] != "4102444800001" {
			t.Errorf("APPEND moved the expiry to %s", got[26])
		}
	})
}

func TestPipelineToDistantLeadersReplacesStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, faulty := newFaultyServer(t, openBroker(t))
		faulty.distant = true
		c.fill()
		got := c.pipeline("set s 1", "set a 2", "set s 3", "set t 4", "xlen s", "del t", "type t", "get s", "get a")
		if want := fmt.Sprint([]string{"OK", "OK", "OK", "OK", "-" + errWrongType, "1", "none", "3", "2"}); fmt.Sprint(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

// heldBroker delays key writes until release is closed.
type heldBroker struct {
	*testBroker
	release chan struct{}
}

func (b heldBroker) WriteKeys(batches ...*kv.WriteBatch) {
	go func() {
		<-b.release
		b.testBroker.WriteKeys(batches...)
	}()
}

func TestEntryIsNotVisibleBeforeEarlierString(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := heldBroker{openBroker(t), make(chan struct{})}
		c := newServer(t, Config{Service: serviceOf(b)})
		reader := connect(t, c.server)
		done := make(chan []string)
		go func() { done <- c.pipeline("incr k", "xadd s 1-1 f v") }()
		synctest.Wait()
		reader.expect("xlen s", "0")
		close(b.release)
		if got := fmt.Sprint(<-done); got != "[1 1-1]" {
			t.Errorf("got %s, want [1 1-1]", got)
		}
	})
}

// valueCounter counts the bytes of the values that it has returned.
type valueCounter struct {
	*testBroker
	bytes *int
}

func (b valueCounter) ReadKeys(r *kv.ReadBatch) bool {
	finished := b.testBroker.ReadKeys(r)
	for i := 0; finished && i < r.Read; i++ {
		*b.bytes += len(r.Keys[i].Bytes)
	}
	return finished
}

func TestLargeRepliesAreReadInPieces(t *testing.T) {
	const size, count = 400_000, 40
	for name, request := range map[string]string{
		"mget":     "mget" + strings.Repeat(" big", count) + "\r\n",
		"pipeline": strings.Repeat("get big\r\n", count),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := valueCounter{openBroker(t), new(int)}
				c := newServer(t, Config{Service: serviceOf(b)})
				c.expect(fmt.Sprintf("setrange big %d x", size-1), fmt.Sprint(size))
				if _, err := c.nc.Write([]byte(request)); err != nil {
					t.Fatal(err)
				}
				if synctest.Wait(); *b.bytes == 0 || *b.bytes > 3*maxRoundBytes {
					t.Errorf("read %d bytes before the client read any, want between 1 and %d", *b.bytes, 3*maxRoundBytes)
				}
				if name == "mget" {
					_, _ = c.in.ReadString('\n') // the array's header
				}
				for i := range count {
					if got := len(c.read()); got != size {
						t.Fatalf("value %d has %d bytes, want %d", i, got, size)
					}
				}
				c.expect("ping", "PONG")
				sent := len(fmt.Sprintf(":%d\r\n+PONG\r\n", size)) + count*(len(fmt.Sprintf("$%d\r\n\r\n", size))+size)
				if name == "mget" {
					sent += len(fmt.Sprintf("*%d\r\n", count))
				}
				c.expectParts("info stats", fmt.Sprintf("total_net_output_bytes:%d\r", sent))
			})
		})
	}
}

// uncommittedBroker records the keys that are appended, and withholds the results until release is closed.
type uncommittedBroker struct {
	*testBroker
	release chan struct{}
	keys    chan string
}

func (b uncommittedBroker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	var r batch.Reader
	if r.Reset(req.Batch) == nil && r.Next() {
		b.keys <- string(r.Record().Key)
	}
	b.testBroker.Produce(req, func(res leader.Result, err error) {
		go func() {
			<-b.release
			done(res, err)
		}()
	})
}

func TestAppendsToSeveralStreamsAreOrderedAndShareCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := openBroker(t)
		newServer(t, Config{Service: serviceOf(broker)}).expect("xadd first 1-1 f v", "1-1") // elects the leader
		b := uncommittedBroker{broker, make(chan struct{}), make(chan string, 100)}
		c := newServer(t, Config{Service: serviceOf(b)})
		var commands []string
		for i := range 20 {
			commands = append(commands, fmt.Sprintf("xadd s%d 1-1 f v", i))
		}
		done := make(chan []string)
		go func() { done <- c.pipeline(append(commands, "xlen s0")...) }()
		if synctest.Wait(); len(b.keys) != len(commands) {
			t.Errorf("%d appends are in flight, want %d", len(b.keys), len(commands))
		}
		close(b.release)
		replies := <-done
		for i := range commands {
			if key := <-b.keys; key != fmt.Sprint("s", i) || replies[i] != "1-1" {
				t.Errorf("append %d: got the key %s and the reply %s", i, key, replies[i])
			}
		}
	})
}
