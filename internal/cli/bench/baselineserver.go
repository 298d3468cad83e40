package bench

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"
)

// exchange describes a request pattern to run against the baseline server, which does the minimum work that any
// broker must do. Its throughput is therefore an upper bound for a broker on the same machine.
//
// The server answers all requests buffered on a connection with one write. Durable requests are
// group-committed: everything that arrives during one sync is written and synced together in the next. On the
// client side, one reader per connection wakes the callers.
type exchange struct {
	// callers is the number of concurrent clients, each with one request in flight. They share the given number
	// of connections.
	callers, connections int
	// steps is the sequence of requests that each caller repeats.
	steps []request
	// rate is how many times per second all callers together start their sequence of requests, or 0 for
	// unlimited.
	rate float64
}

// request describes one kind of request and its response.
type request struct {
	// requestBytes and responseBytes are the payload sizes, excluding the tag that starts each message.
	requestBytes, responseBytes int
	// synced requires the request to be durable before the response is sent.
	synced bool
}

// tagBytes is the size of a message's tag. Its first byte is the step index and the rest identifies the caller.
const tagBytes = 4

func makeTag(caller, step int) uint32 { return uint32(caller)<<8 | uint32(step) }

// perSecond runs the request pattern against the baseline server for the given duration. It returns how many
// times per second the callers completed their sequence of requests.
func (e exchange) perSecond(ctx context.Context, dir string, long time.Duration) (perSecond float64, err error) {
	err = withPrepared(dir, 1, func(files []vfs.File) error {
		working, cancel := context.WithTimeout(ctx, long)
		defer cancel()
		began := time.Now()
		rounds, err := e.run(working.Done(), files[0])
		perSecond = float64(rounds) / time.Since(began).Seconds()
		return errors.Join(err, ctx.Err())
	})
	return perSecond, err
}

// run runs the callers until stop is closed, with durable requests written to the zero-filled file f. It
// returns the number of completed sequences.
func (e exchange) run(stop <-chan struct{}, f vfs.File) (uint64, error) {
	var rounds atomic.Uint64
	s := baselineServer{exchange: e, f: f, wake: make(chan struct{}, 1)}
	synced := make(chan error, 1)
	go func() { synced <- s.sync() }()
	var connections errgroup.Group
	for i := range e.connections {
		connections.Go(func() error {
			ask := func(conn net.Conn) error { return e.runCallers(conn, i, stop, &rounds) }
			return overLoopback(ask, s.serve)
		})
	}
	err := connections.Wait()
	close(s.wake)
	return rounds.Load(), errors.Join(err, <-synced)
}

// runCallers runs the callers of one connection.
func (e exchange) runCallers(conn net.Conn, connection int, enough <-chan struct{}, rounds *atomic.Uint64) error {
	var calling, reading sync.WaitGroup
	woken := make([]chan struct{}, e.callers)
	for i := connection; i < e.callers; i += e.connections {
		woken[i] = make(chan struct{}, 1)
		calling.Go(func() {
			for n := range e.pacedSteps(i, enough) {
				request := make([]byte, tagBytes+e.steps[n].requestBytes)
				binary.LittleEndian.PutUint32(request, makeTag(i, n))
				if _, err := conn.Write(request); err != nil {
					return
				}
				if _, ok := <-woken[i]; !ok {
					return
				}
				if n == len(e.steps)-1 {
					rounds.Add(1)
				}
			}
		})
	}
	var broken error
	reading.Go(func() {
		broken = e.read(conn, func(number uint32, answer *bufio.Reader) error {
			_, err := answer.Discard(e.steps[number&0xff].responseBytes)
			woken[number>>8] <- struct{}{}
			return err
		})
		for i := connection; i < e.callers; i += e.connections {
			close(woken[i])
		}
	})
	calling.Wait()
	_ = conn.(*net.TCPConn).CloseWrite()
	reading.Wait()
	return broken
}

// pacedSteps yields the index of each request that a caller should send next. It delays the start of each
// sequence of requests to keep to the configured rate.
func (e exchange) pacedSteps(caller int, enough <-chan struct{}) iter.Seq[int] {
	return func(yield func(int) bool) {
		pace, began := paceOf(caller, e.callers, e.rate), time.Now()
		for round := uint64(0); ; round++ {
			if _, ok := pace.wait(enough, round, time.Since(began)); !ok {
				return
			}
			select {
			case <-enough:
				return
			default:
			}
			for n := range e.steps {
				if !yield(n) {
					return
				}
			}
		}
	}
}

// read reads each message's tag and calls take to consume the rest, until the peer closes the connection.
func (e exchange) read(conn net.Conn, take func(number uint32, rest *bufio.Reader) error) error {
	r, number := bufio.NewReaderSize(conn, 64<<10), make([]byte, tagBytes)
	for {
		if _, err := io.ReadFull(r, number); err != nil {
			return ignoreEOF(err)
		}
		if err := take(binary.LittleEndian.Uint32(number), r); err != nil {
			return err
		}
	}
}

// baselineServer is a minimal TCP server that only syncs and answers requests. Its throughput is an upper bound
// for a broker on the same machine.
type baselineServer struct {
	exchange
	f    vfs.File
	wake chan struct{} // signals that requests are waiting for a sync

	mu      sync.Mutex
	pending []syncBatch
}

// syncBatch holds the requests read from one connection that must be synced to disk, and the responses to send
// after the sync.
type syncBatch struct {
	conn     net.Conn
	requests []byte
	answers  []byte
}

// serve handles one connection. It answers non-durable requests directly and queues durable ones for sync.
func (s *baselineServer) serve(conn net.Conn) error {
	var answers []byte
	lasting := syncBatch{conn: conn}
	return s.read(conn, func(number uint32, rest *bufio.Reader) (err error) {
		step := s.steps[number&0xff]
		told := &answers
		if step.synced {
			told = &lasting.answers
			n := len(lasting.requests)
			lasting.requests = append(lasting.requests, make([]byte, step.requestBytes)...)
			_, err = io.ReadFull(rest, lasting.requests[n:])
		} else {
			_, err = rest.Discard(step.requestBytes)
		}
		*told = append(binary.LittleEndian.AppendUint32(*told, number), make([]byte, step.responseBytes)...)
		if err != nil || rest.Buffered() > 0 {
			return err
		}
		if len(lasting.answers) > 0 {
			s.enqueue(lasting)
			lasting = syncBatch{conn: conn}
		}
		if len(answers) > 0 {
			_, err = conn.Write(answers)
			answers = answers[:0]
		}
		return err
	})
}

func (s *baselineServer) enqueue(a syncBatch) {
	s.mu.Lock()
	s.pending = append(s.pending, a)
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// sync is the group commit loop. It writes and syncs all queued requests and then sends their responses. After
// an error it closes their connections instead.
func (s *baselineServer) sync() (err error) {
	var block []byte
	at := int64(0)
	for range s.wake {
		s.mu.Lock()
		taken := s.pending
		s.pending = nil
		s.mu.Unlock()
		block = block[:0]
		for _, a := range taken {
			block = append(block, a.requests...)
		}
		block = append(block, make([]byte, (syncBlock-len(block)%syncBlock)%syncBlock)...)
		if at+int64(len(block)) > syncFile {
			at = 0
		}
		if err == nil {
			_, err = s.f.WriteAt(block, at)
			at += int64(len(block))
		}
		if err == nil {
			err = s.f.SyncData()
		}
		for _, a := range taken {
			if err == nil {
				_, err = a.conn.Write(a.answers)
			}
			if err != nil {
				_ = a.conn.Close()
			}
		}
	}
	return err
}
