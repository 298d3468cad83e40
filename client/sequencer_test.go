package client_test

import (
	"context"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
)

// lossyConn is a connection that, once armed, drops the broker's next response and fails.
type lossyConn struct {
	net.Conn
	now *atomic.Bool
}

func (h lossyConn) Read(b []byte) (int, error) {
	n, err := h.Conn.Read(b)
	if n > 0 && h.now.CompareAndSwap(true, false) {
		_ = h.Close()
		return 0, net.ErrClosed
	}
	return n, err
}

// A write whose response was lost is retried and applied once.
func TestWriteWithLostResponseIsAppliedOnce(t *testing.T) {
	r := startBroker(t)
	var lost atomic.Bool
	c, err := client.Dial(t.Context(), *r.addr.Load(), client.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		nc, err := new(net.Dialer).DialContext(ctx, network, addr)
		return lossyConn{nc, &lost}, err
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for name, cfg := range map[string]client.TopicConfig{
		"counter": {Type: "counter"}, "cache": {Type: "cache"}, "log": {Settings: map[string]string{"key-index": "true"}},
	} {
		if _, err := c.Admin().CreateTopic(t.Context(), name, cfg); err != nil {
			t.Fatal(err)
		}
	}
	key := []byte("k")
	put, appended := client.IfAbsent(), client.IfAbsent()
	for i := range 5 {
		lost.Store(true)
		if sum, err := c.Counter("counter").Add(t.Context(), key, 1); err != nil || sum != int64(i+1) {
			t.Fatalf("add %d: %d, %v", i, sum, err)
		}
		lost.Store(true)
		version, err := c.Cache("cache").Put(t.Context(), key, nil, put)
		if err != nil {
			t.Fatalf("put %d: %v", i, err)
		}
		put = client.IfVersion(version)
		lost.Store(true)
		if version, err = c.AppendIf(t.Context(), "log", []record.Record{{Key: key}, {Key: key}}, appended); err != nil {
			t.Fatalf("append %d: %v", i, err)
		}
		appended = client.IfVersion(version)
	}
	if lost.Load() {
		t.Error("test did not drop any response")
	}
}

// runWritersWithFaults runs concurrent writers while connections fail, ranges are split and merged, and the
// broker crashes. It returns when all writers have finished.
func runWritersWithFaults(t *testing.T, r *restartable, writers int, turn func(writer int) error) {
	const rounds, turns = 8, 40 // turns is the number of writes per writer and round
	var working sync.WaitGroup
	var done atomic.Bool
	taken := make(chan struct{})
	for w := range writers {
		working.Go(func() {
			for !done.Load() {
				if err := turn(w); err != nil {
					t.Errorf("writer %d: %v", w, err)
					done.Store(true)
				}
				select {
				case taken <- struct{}{}:
				case <-t.Context().Done():
				}
			}
		})
	}
	for round := range rounds {
		for range writers * turns {
			<-taken
		}
		r.cut()
		r.splitOrMerge(round)
		if round%4 == 3 {
			r.crash()
		}
	}
	done.Store(true)
	ended := make(chan struct{})
	go func() { working.Wait(); close(ended) }()
	for {
		select {
		case <-taken:
		case <-ended:
			return
		}
	}
}

// No add is lost, rejected or counted twice, even if its response is lost, and each returns the sum that it
// produced.
func TestAddIsCountedOnce(t *testing.T) {
	r := startBroker(t)
	c := r.client()
	if _, err := c.Admin().CreateTopic(t.Context(), "numbers", client.TopicConfig{Type: "counter"}); err != nil {
		t.Fatal(err)
	}
	const writers, keys = 8, 3
	var added [keys]atomic.Int64
	counter := c.Counter("numbers")
	key := func(k int) []byte { return strconv.AppendInt(nil, int64(k), 10) }
	var told [keys]sync.Map
	runWritersWithFaults(t, r, writers, func(w int) error {
		sum, err := counter.Add(t.Context(), key(w%keys), int64(w+1))
		added[w%keys].Add(int64(w + 1))
		if before, twice := told[w%keys].Swap(sum, w); twice && err == nil {
			t.Errorf("writers %d and %d both got sum %d", before, w, sum)
		}
		return err
	})
	for k := range keys {
		if sum, err := counter.Get(t.Context(), key(k)); err != nil || sum != added[k].Load() {
			t.Errorf("key %d has the sum %d, want %d, %v", k, sum, added[k].Load(), err)
		}
	}
}

// The only writer of a key must never get a condition failure caused by its own earlier attempt.
func TestAppendRetryDoesNotConflictWithItself(t *testing.T) {
	r := startBroker(t)
	c := r.client()
	indexed := client.TopicConfig{Settings: map[string]string{"key-index": "true"}}
	if _, err := c.Admin().CreateTopic(t.Context(), "numbers", indexed); err != nil {
		t.Fatal(err)
	}
	const writers = 4
	versions, counts := make([]string, writers), make([]int, writers)
	runWritersWithFaults(t, r, writers, func(w int) error {
		expected := client.IfAbsent()
		if versions[w] != "" {
			expected = client.IfVersion(versions[w])
		}
		rec := record.Record{Key: strconv.AppendInt(nil, int64(w), 10), Value: strconv.AppendInt(nil, int64(counts[w]), 10)}
		version, err := c.AppendIf(t.Context(), "numbers", []record.Record{rec, rec}, expected)
		versions[w] = version
		counts[w]++
		return err
	})
	for w := range writers {
		reading, err := c.Read(t.Context(), "numbers", client.FromStart(), client.FilterKey(strconv.AppendInt(nil, int64(w), 10)))
		if err != nil {
			t.Fatal(err)
		}
		n := 0
		for rec, err := range reading.All() {
			if err != nil || string(rec.Value) != strconv.Itoa(n/2) {
				t.Fatalf("record %d of key %d is %q, %v", n, w, rec.Value, err)
			}
			n++
		}
		if n != 2*counts[w] || reading.Version() != versions[w] {
			t.Errorf("key %d has %d records up to %s, want %d up to %s", w, n, reading.Version(), 2*counts[w], versions[w])
		}
	}
}
