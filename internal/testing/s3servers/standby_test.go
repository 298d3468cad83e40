//go:build s3

package s3servers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

var switchovers = flag.Int("switchovers", 20, "number of switchovers")

func (s *site) order(value string) {
	s.t.Helper()
	_, err := s.Produce(s.t.Context(), "orders", record.Record{Key: []byte("k"), Value: []byte(value)})
	must(s.t, err)
}

func (s *site) wantOrders(want string, flags ...string) {
	s.t.Helper()
	if got := strings.Join(strings.Fields(s.quire(append([]string{"consume", "orders"}, flags...)...)), " "); got != want {
		s.t.Fatalf("orders has %q, want %q", got, want)
	}
}

// TestStandbyRunbook runs the drill and the disaster of docs/operate/standby.md.
func TestStandbyRunbook(t *testing.T) {
	store := startStore(t, startGarage)
	primary, standby, drill := startPrimary(t, store), newSite(t, store), newSite(t, store)
	primary.order("a")
	primary.order("b")
	primary.wantOrders("a", "--group", "billing", "--max", "1")
	standby.follow(primary)
	standby.catchUp() // the recovery point of an idle primary advances too
	t.Log(standby.quire("standby", "status", "--data", standby.data(0)))
	standby.reject("in use", "standby", "promote", "--data", standby.data(0), "--accept-loss")

	t.Log("the drill")
	standby.stopFollower()
	_, err := output(t.Context(), nil, "cp", "-a", standby.data(0), drill.data(0))
	must(t, err)
	standby.follow(primary)
	drill.bucket = ""
	drill.promote("--drill")
	drill.order("drill")
	drill.wantOrders("a b drill")
	drill.kill()
	standby.catchUp() // the primary has checked for a promotion since the drill
	primary.order("c")
	standby.catchUp()

	t.Log("the disaster")
	// The primary loses its bucket first, so that its last write certainly does not reach the standby.
	bucket := primary.bucket
	primary.kill()
	primary.bucket = ""
	primary.serve()
	primary.awaitReady()
	primary.order("lost")
	end, err := primary.Fetch(t.Context(), "orders", client.FromEnd())
	must(t, err)
	primary.kill()
	standby.stopFollower()
	standby.reject("--accept-loss", "standby", "promote", "--data", standby.data(0))
	standby.promote("--accept-loss")
	standby.order("d")
	standby.order("e")
	standby.wantOrders("a b c d e")
	standby.wantOrders("b", "--group", "billing", "--max", "1")
	if page, err := standby.Fetch(t.Context(), "orders", client.FromCursor(end.Cursor)); page.Gap == nil && status.CodeOf(err) != status.CursorInvalid {
		t.Errorf("a cursor after the recovery point: got %+v and %v, want a gap or cursor_invalid", page, err)
	}

	t.Log("the old primary returns")
	primary.bucket = bucket
	primary.serve()
	if _, err := primary.get("/readyz"); err == nil {
		t.Error("the old primary is ready")
	}
	eventually(t, "the old primary to record the promotion", func() error {
		if out := primary.quire("cluster", "read-only"); !strings.Contains(out, "promoted") {
			return errors.New(out)
		}
		return nil
	})
	primary.reject("promoted", "cluster", "read-only", "off")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	if _, err := primary.Produce(ctx, "orders", record.Record{Value: []byte("late")}); err == nil {
		t.Error("the old primary accepted a write")
	}
	primary.wantOrders("a b c lost")
}

func TestStandbySharesTieredRecords(t *testing.T) {
	store := startStore(t, startGarage)
	primary, standby, drill := startPrimary(t, store), newSite(t, store), newSite(t, store)
	primary.quire("topic", "set", "orders", "segment-bytes=64KiB", "local-bytes=1")
	var orders []string
	for range 40 {
		orders = append(orders, randomHex(16<<10))
		primary.order(orders[len(orders)-1])
	}
	bucket := store.open(t, primary.bucket, store.secret, nil)
	count := func(part string) (n int) {
		for o, err := range bucket.List(t.Context(), "") {
			if must(t, err); strings.Contains(o.Key, part) {
				n++
			}
		}
		return n
	}
	eventually(t, "tiered segments", func() error {
		if n := count("/segments/"); n < 8 {
			return fmt.Errorf("the bucket has %d", n)
		}
		return nil
	})
	standby.follow(primary, "--share-bucket")
	standby.stopFollower()

	_, err := output(t.Context(), nil, "cp", "-a", standby.data(0), drill.data(0))
	must(t, err)
	drill.bucket, standby.bucket = primary.bucket, primary.bucket
	drill.promote("--drill")
	drill.wantOrders(strings.Join(orders, " "))
	drill.kill()
	if heirs, clusters := count("/heirs/"), count("/heartbeat"); heirs != 0 || clusters != 1 {
		t.Errorf("after the drill, the bucket has %d heirs and %d clusters, want only the primary", heirs, clusters)
	}

	primary.quire("cluster", "read-only", "on")
	standby.promote()
	primary.kill()
	if n := count("/heirs/"); n != 1 {
		t.Errorf("the bucket has %d heirs, want the promoted cluster", n)
	}
	standby.order("new")
	standby.wantOrders(strings.Join(orders, " ") + " new")
	standby.awaitManifest()
}

// The same clients write and read throughout. Each switchover after the first is a failback, into empty directories.
func TestStandbySwitchoversKeepAcknowledgedWrites(t *testing.T) {
	store := startStore(t, startGarage)
	primary := startPrimary(t, store)
	primary.quire("topic", "create", "clicks", "--partitions", "1")
	var names router
	names.moveTo(primary)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	writers := map[string]*writer{}
	for protocol, c := range connectClients(t, &names) {
		w := &writer{protocol: protocol, reader: &reader{client: c}}
		writers[protocol] = w
		running.Go(func() { w.run(t.Context(), c) })
	}
	buckets := [2]string{"s3://test/west", primary.bucket}
	for round := range *switchovers {
		standby := newSite(t, store)
		standby.bucket = buckets[round%2]
		standby.follow(primary)
		began := time.Now()
		primary.quire("cluster", "read-only", "on")
		standby.stopFollower()
		standby.promote()
		names.moveTo(standby)
		primary.kill()
		primary = standby
		for _, w := range writers {
			w.awaitProgress(t)
			w.check(t, w.reader)
		}
		t.Logf("switchover %d: all clients had continued after %v", round+1, time.Since(began).Round(100*time.Millisecond))
		primary.awaitManifest()
	}
	for protocol, c := range connectClients(t, &names) {
		writers[protocol].check(t, &reader{client: c})
		acked, failed, err := writers[protocol].results()
		t.Logf("%s: %d acknowledged writes, and %d failed ones (last error: %v)", protocol, len(acked), failed, err)
	}
}

// writer writes ascending numbers. Only the client library retries, so a number whose write failed may be stored once.
type writer struct {
	protocol string
	// reader keeps its position across the switchovers.
	reader *reader

	mu      sync.Mutex
	acked   []int
	failed  int
	lastErr error
}

// reader collects the numbers in a log.
type reader struct {
	client  logClient
	numbers []int
}

func (w *writer) run(ctx context.Context, c logClient) {
	for n := 0; ctx.Err() == nil; n++ {
		err := c.write(ctx, strconv.Itoa(n))
		w.mu.Lock()
		if err == nil {
			w.acked = append(w.acked, n)
		} else {
			w.failed, w.lastErr = w.failed+1, err
		}
		w.mu.Unlock()
		tasks.Pause(ctx, 10*time.Millisecond)
	}
}

func (w *writer) results() (acked []int, failed int, lastErr error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.acked, w.failed, w.lastErr
}

func (w *writer) awaitProgress(t *testing.T) {
	t.Helper()
	before, _, _ := w.results()
	eventually(t, w.protocol+" writes", func() error {
		if acked, _, err := w.results(); len(acked) < len(before)+5 {
			return errors.Join(errors.New("too few were acknowledged"), err)
		}
		return nil
	})
}

// check reads up to the last acknowledged number. It fails on an error, a missing number or a repeated one.
func (w *writer) check(t *testing.T, r *reader) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	acked, _, _ := w.results()
	for !slices.Contains(r.numbers, acked[len(acked)-1]) {
		values, err := r.client.read(ctx)
		if err != nil {
			t.Fatalf("%s: after reading %d records: %v", w.protocol, len(r.numbers), err)
		}
		for _, value := range values {
			n, err := strconv.Atoi(value)
			must(t, err)
			if last := len(r.numbers) - 1; last >= 0 && n <= r.numbers[last] {
				t.Fatalf("%s: write %d follows write %d", w.protocol, n, r.numbers[last])
			}
			r.numbers = append(r.numbers, n)
		}
	}
	for _, n := range acked {
		if _, found := slices.BinarySearch(r.numbers, n); !found {
			t.Fatalf("%s: the acknowledged write %d is lost", w.protocol, n)
		}
	}
}
