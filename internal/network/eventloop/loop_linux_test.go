package eventloop_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quirelog/quire/internal/network/tlsconf"

	"github.com/quirelog/quire/internal/network/eventloop"
)

// eachKind runs test once with plain and once with TLS connection pairs.
func eachKind(t *testing.T, test func(t *testing.T, pair func() (client, server net.Conn))) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	a, err := tlsconf.NewAuthority()
	check(t, err)
	certificates := tlsconf.NewCertificates(time.Now)
	certificates.SetAuthority(a)
	for _, kind := range []string{"plain", "TLS"} {
		t.Run(kind, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			check(t, err)
			if kind == "TLS" {
				ln = tlsconf.Listen(ln, certificates.Config(), nil, 1000)
			}
			defer ln.Close()
			test(t, func() (client, server net.Conn) {
				if kind == "TLS" {
					client, err = tls.Dial("tcp", ln.Addr().String(), tlsconf.Trust(a.Pin(), time.Now))
				} else {
					client, err = net.Dial("tcp", ln.Addr().String())
				}
				check(t, err)
				check(t, client.SetDeadline(time.Now().Add(time.Minute)))
				server, err = ln.Accept()
				check(t, err)
				server = eventloop.WrapTCP(server)
				t.Cleanup(func() { _, _ = eventloop.Abort(server), client.Close() })
				return client, server
			})
		})
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func atOnce(work func()) bool {
	work()
	return false
}

// echo serves nc in a loop, committing and echoing what it reads until an error occurs or it leaves the loop.
func echo(ls *eventloop.Loops, nc net.Conn, work func(read []byte)) (ended <-chan error) {
	done, joined := make(chan error, 1), make(chan struct{})
	go func() {
		var err error
		ls.Run(nc, func(m *eventloop.Member) {
			close(joined)
			for in, b := eventloop.ReaderOf(nc), make([]byte, 1000); err == nil; {
				var n int
				if n, err = in.Read(b); err == nil {
					m.Commit(func() { work(b[:n]) })
					_, err = nc.Write(b[:n])
				}
				if !m.InLoop() {
					return
				}
			}
		})
		done <- err
	}()
	<-joined
	return done
}

func send(t *testing.T, nc net.Conn, text string) {
	t.Helper()
	_, err := io.WriteString(nc, text)
	check(t, err)
}

func expectRead(t *testing.T, nc net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(nc, got); err != nil || string(got) != want {
		t.Fatalf("got %.100q, %v; want %.100q", got, err, want)
	}
}

// waitDelivered waits until the socket's send queue is empty.
func waitDelivered(t *testing.T, nc net.Conn) {
	t.Helper()
	if c, ok := nc.(*tls.Conn); ok {
		nc = c.NetConn()
	}
	raw, err := nc.(*net.TCPConn).SyscallConn()
	for left := 1; left > 0; runtime.Gosched() {
		check(t, err)
		check(t, raw.Control(func(fd uintptr) { left, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }))
	}
}

func TestRequestsDuringCommitShareNextCommit(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		disk, read := make(chan int), 0
		ls := &eventloop.Loops{Stall: time.Hour, Commit: func(work func()) bool {
			read = 0
			work()
			disk <- read
			<-disk
			return false
		}}
		var clients []net.Conn
		for range 5 {
			client, server := pair()
			clients = append(clients, client)
			echo(ls, server, func(b []byte) { read += len(b) })
		}
		send(t, clients[0], "first")
		<-disk
		for _, client := range clients[1:] {
			send(t, client, "ab")
			send(t, client, "c")
			waitDelivered(t, client)
		}
		disk <- 0
		if n := <-disk; n != 4*3 {
			t.Fatalf("the commit has %d of 12 bytes", n)
		}
		disk <- 0
		expectRead(t, clients[4], "abc")
	})
}

func TestLoopLingersForOtherMembers(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		var commits atomic.Int32
		ls := &eventloop.Loops{Stall: time.Hour, Linger: time.Minute, Commit: func(work func()) bool { commits.Add(1); return atOnce(work) }}
		early, a := pair()
		late, b := pair()
		echo(ls, b, func([]byte) {})
		waits := make(chan struct{})
		go ls.Run(a, func(m *eventloop.Member) {
			close(waits)
			m.Commit(func() {})
			_, _ = a.Write([]byte("a"))
		})
		<-waits
		send(t, late, "b")
		expectRead(t, early, "a")
		if expectRead(t, late, "b"); commits.Load() != 1 {
			t.Errorf("%d commits", commits.Load())
		}
	})
}

func TestOfferKeepsReadingBeforeCommit(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		ls := &eventloop.Loops{Stall: time.Hour, Linger: time.Minute, Commit: atOnce}
		client, server := pair()
		go ls.Run(server, func(m *eventloop.Member) {
			in, b, n := eventloop.ReaderOf(server), make([]byte, 100), 0
			read := func() error {
				more, err := in.Read(b[n:])
				if n += more; more > 0 {
					_, err = server.Write([]byte("+"))
				}
				return err
			}
			for err := read(); err == nil && !m.Offer(func() { _, _ = server.Write(b[:n]) }, n < 3); {
				err = m.Drain(read)
			}
		})
		for _, text := range []string{"a", "b", "c"} {
			send(t, client, text)
			expectRead(t, client, "+")
		}
		expectRead(t, client, "abc")
	})
}

func TestReadersAreSpreadOverLoops(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(6))
		ls := &eventloop.Loops{Stall: time.Hour, Commit: atOnce, ReadOnly: true}
		for range 6 {
			client, server := pair()
			echo(ls, server, func([]byte) {})
			send(t, client, "read")
			expectRead(t, client, "read")
		}
		sizes := ls.Sizes()
		if !slices.Equal(sizes, []int{2, 2, 2}) {
			t.Errorf("the loops have %v", sizes)
		}
	})
}

func TestWritersAreSpreadOverLoopsOnlyWithSpareCores(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		for cores, want := range map[int][]int{2: {20}, 4: {10, 10}, 16: {4, 8, 8}} {
			runtime.GOMAXPROCS(cores)
			ls := &eventloop.Loops{Stall: time.Hour, Commit: atOnce}
			for range 20 {
				client, server := pair()
				echo(ls, server, func([]byte) {})
				send(t, client, "write") // the idle loops must not delay it
				expectRead(t, client, "write")
			}
			if sizes := slices.Sorted(slices.Values(ls.Sizes())); !slices.Equal(sizes, want) {
				t.Errorf("with %d cores, the loops have %v connections, want %v", cores, sizes, want)
			}
		}
	})
}

func TestLoopsWorkInParallelAndShareCommit(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		runtime.GOMAXPROCS(4)
		var written atomic.Int32
		commits, working := make(chan int32, 2), make(chan chan struct{})
		ls := &eventloop.Loops{Stall: time.Hour, Commit: func(work func()) bool {
			work()
			commits <- written.Load()
			return false
		}}
		var clients []net.Conn
		for range 9 {
			client, server := pair()
			clients = append(clients, client)
			echo(ls, server, func([]byte) {
				proceed := make(chan struct{})
				working <- proceed
				<-proceed
				written.Add(1)
			})
		}
		send(t, clients[0], "a")
		first := <-working
		send(t, clients[8], "b")
		second := <-working
		for close(first); ls.Arrived()+len(commits) == 0; {
			runtime.Gosched()
		}
		close(second)
		expectRead(t, clients[0], "a")
		expectRead(t, clients[8], "b")
		if n := <-commits; n != 2 || len(commits) > 0 {
			t.Errorf("the first commit has %d of 2 writes, and %d more followed", n, len(commits))
		}
	})
}

func TestStalledLoopReleasesMembers(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		hangs := make(chan struct{})
		defer close(hangs)
		ls := &eventloop.Loops{Commit: func(work func()) bool { <-hangs; return atOnce(work) }}
		client, server := pair()
		var worked atomic.Int32
		ended := echo(ls, server, func([]byte) { worked.Add(1) })
		send(t, client, "hello")
		expectRead(t, client, "hello")
		if check(t, <-ended); worked.Load() != 1 {
			t.Errorf("the work was done %d times", worked.Load())
		}
	})
}

func TestCommitIsRepeatedWhileWorkRemains(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		left, done := 3, make(chan struct{}, 1)
		var member *eventloop.Member
		ls := &eventloop.Loops{Stall: time.Hour, Commit: func(work func()) bool {
			work()
			if left--; left == 0 {
				go func() { done <- struct{}{}; member.Wake() }()
			}
			return left > 0
		}}
		client, server := pair()
		go ls.Run(server, func(m *eventloop.Member) {
			m.Commit(func() { member = m })
			m.Await(done)
			_, _ = server.Write([]byte("done"))
		})
		expectRead(t, client, "done")
	})
}

func TestIdleConnectionLeavesLoop(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		client, server := pair()
		go (&eventloop.Loops{Stall: time.Millisecond, Commit: atOnce}).Run(server, func(m *eventloop.Member) {
			for m.InLoop() {
				m.Park()
			}
			_, _ = server.Write([]byte("left"))
		})
		expectRead(t, client, "left")
	})
}

func TestLoopReadReturnsStandardErrors(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		for want, cause := range map[error]func(client, server net.Conn) error{
			io.EOF:                 func(client, _ net.Conn) error { return client.Close() },
			net.ErrClosed:          func(_, server net.Conn) error { return eventloop.Abort(server) },
			os.ErrDeadlineExceeded: func(_, server net.Conn) error { return server.SetReadDeadline(time.Unix(1, 0)) },
		} {
			client, server := pair()
			ended := echo(&eventloop.Loops{Stall: time.Hour, Commit: atOnce}, server, func([]byte) {})
			send(t, client, "hello")
			expectRead(t, client, "hello")
			check(t, cause(client, server))
			if err := <-ended; !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}

func TestEachByteIsReadOnceWhileConnectionsJoinAndLeave(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		runtime.GOMAXPROCS(6)
		ls := &eventloop.Loops{Stall: 100 * time.Microsecond, Commit: atOnce}
		var all sync.WaitGroup
		for seed := range byte(24) {
			client, server := pair()
			source := rand.NewChaCha8([32]byte{seed})
			sent, got := make([]byte, 1<<19), make([]byte, 1<<19)
			_, _ = source.Read(sent)
			all.Go(func() {
				for <-echo(ls, server, func([]byte) {}) == nil {
				}
			})
			all.Go(func() {
				defer client.Close()
				for at, draw := 0, rand.New(source); at < len(sent); {
					n, _ := client.Write(sent[at:min(at+1+draw.IntN(5000), len(sent))])
					if draw.IntN(4) == 0 {
						_ = server.SetReadDeadline(time.Time{})
					}
					if _, err := io.ReadFull(client, got[at:at+n]); err != nil || n == 0 {
						break
					}
					at += n
				}
				if !bytes.Equal(got, sent) {
					t.Errorf("seed %d: echoed bytes differ from those sent", seed)
				}
			})
		}
		all.Wait()
	})
}

func TestTryWritePrecedesLaterWrite(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		client, server := pair()
		var sent []byte
		for w, n := eventloop.TryWriterOf(server), 1; n > 0; {
			b := bytes.Repeat([]byte{byte(len(sent))}, 9999)
			n = w.TryWrite(b)
			sent = append(sent, b[:n]...)
		}
		if len(sent) == 0 {
			t.Fatal("no bytes were accepted")
		}
		go func() { _, _ = server.Write([]byte("end")) }()
		expectRead(t, client, string(sent)+"end")
	})
}

func TestRequestDuringWorkJoinsCurrentCommit(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		var commits atomic.Int32
		ls := &eventloop.Loops{Stall: time.Hour, Commit: func(work func()) bool {
			work()
			commits.Add(1)
			return false
		}}
		early, a := pair()
		late, b := pair()
		working := make(chan struct{})
		echo(ls, a, func([]byte) { working <- struct{}{}; <-working })
		echo(ls, b, func([]byte) {})
		send(t, early, "a")
		<-working
		send(t, late, "b")
		waitDelivered(t, late)
		working <- struct{}{}
		expectRead(t, early, "a")
		if expectRead(t, late, "b"); commits.Load() != 1 {
			t.Errorf("%d commits", commits.Load())
		}
	})
}

func TestLeaveSoonTakesEffectAtNextWait(t *testing.T) {
	eachKind(t, func(t *testing.T, pair func() (client, server net.Conn)) {
		client, server := pair()
		var inLoop []bool
		ls := &eventloop.Loops{Stall: time.Hour, Commit: atOnce}
		ls.Run(server, func(m *eventloop.Member) {
			m.LeaveSoon()
			inLoop = append(inLoop, m.InLoop())
			m.Commit(func() { inLoop = append(inLoop, m.InLoop()) })
		})
		if want := []bool{true, false}; !slices.Equal(inLoop, want) {
			t.Fatalf("in the loop before and during the commit: got %v, want %v", inLoop, want)
		}
		send(t, client, "later")
		expectRead(t, server, "later")
	})
}
