//go:build ci

package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// eventually polls until f returns true, and fails the test after 20 s.
func eventually(t *testing.T, what string, f func() bool) {
	t.Helper()
	for began := time.Now(); !f(); {
		waited := time.Since(began)
		if waited > 20*time.Second {
			t.Fatalf("%s: timed out after 20s", what)
		}
		tasks.Pause(context.Background(), max(5*time.Millisecond, waited/30))
	}
}

func describe(t *testing.T, b *node.Broker, topic string) topics.RangeDescription {
	t.Helper()
	d, err := b.Health.DescribeTopic(context.Background(), topic)
	if err != nil {
		t.Fatal(err)
	}
	return d.Ranges[0]
}

// A full disk rejects appends but still serves reads. Appends resume automatically once space is freed.
func TestFullDiskRejectsAppendsAndServesReads(t *testing.T) {
	fs := faultfs.New(faultfs.Config{Capacity: 3 << 20})
	b := open(t, fs)
	create(t, b, "kept", nil)
	create(t, b, "big", nil)
	produceAll(t, b, "kept", numbers(0, 10))
	filler := string(bytes.Repeat([]byte("x"), 100<<10))
	full := error(nil)
	acked := 0
	for range 60 {
		if full = produce(b, "big", filler); full != nil {
			break
		}
		acked++
	}
	if status.CodeOf(full) != status.DiskFull {
		t.Fatalf("after %d batches of 100 KiB on 3 MiB: %v", acked, full)
	}
	got, _ := readAll(t, b, "kept", logreader.Start{}, 0)
	same(t, got, numbers(0, 10))
	if got, _ = readAll(t, b, "big", logreader.Start{}, 0); len(got) != acked {
		t.Errorf("%d records of the topic that filled the disk, %d were acknowledged", len(got), acked)
	}
	if err := b.Topics.Admin().DeleteTopic(context.Background(), "big"); err != nil {
		t.Fatalf("DeleteTopic on a full disk: %v", err)
	}
	eventually(t, "appends after space returned", func() bool { return produce(b, "kept", "v10") == nil })
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, fs)
	got, _ = readAll(t, b, "kept", logreader.Start{}, 0)
	same(t, got[:11], numbers(0, 11))
}

// After a failed sync the broker acknowledges nothing and reports the error. When reopened, it has exactly the
// acknowledged records.
func TestFailedSyncStopsBroker(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	b := open(t, fs)
	create(t, b, "t", nil)
	produceAll(t, b, "t", numbers(0, 10))
	fs.SetInjector(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == faultfs.SyncData {
			return faultfs.Fault{Err: errors.New("input/output error")}
		}
		return faultfs.Fault{}
	})
	if err := produce(b, "t", "v10"); status.CodeOf(err) != status.StoreFailed {
		t.Errorf("append with a failed sync = %v, want store_failed", err)
	}
	fs.SetInjector(nil)
	<-b.Done()
	if status.CodeOf(b.Err()) != status.StoreFailed || b.Ready() == nil {
		t.Errorf("err %v, ready %v", b.Err(), b.Ready())
	}
	if err := produce(b, "t", "v11"); status.CodeOf(err) != status.StoreFailed {
		t.Errorf("append after the failed sync = %v, want store_failed", err)
	}
	_ = b.Close()
	b = open(t, fs.Crash(faultfs.CrashOptions{}))
	got, _ := readAll(t, b, "t", logreader.Start{}, 0)
	same(t, got, numbers(0, 10))
}

// A topic without fsync may lose its tail in a power failure, and readers get a gap with the count. A durable
// topic loses nothing.
func TestUnsyncedTopicReportsLostTail(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	b := open(t, fs)
	create(t, b, "weak", map[string]string{"fsync": "never"})
	create(t, b, "strong", nil)
	produceAll(t, b, "weak", numbers(0, 20))
	produceAll(t, b, "strong", numbers(0, 20))
	_, weakEnd := readAll(t, b, "weak", logreader.Start{}, 0)
	_, strongEnd := readAll(t, b, "strong", logreader.Start{}, 0)

	b2 := open(t, fs.Crash(faultfs.CrashOptions{}))
	got, _ := readAll(t, b2, "strong", logreader.Start{}, 0)
	same(t, got, numbers(0, 20))
	produceAll(t, b2, "strong", numbers(20, 22))
	got, _ = readAll(t, b2, "strong", logreader.Start{Kind: logreader.StartCursor, Cursor: strongEnd}, 0)
	same(t, got, numbers(20, 22))

	kept, _ := readAll(t, b2, "weak", logreader.Start{}, 0)
	same(t, kept, numbers(0, len(kept)))
	if len(kept) == 20 {
		t.Fatal("power loss dropped no records, so the test is vacuous")
	}
	produceAll(t, b2, "weak", []string{"new"})
	d, err := b2.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "weak", Start: logreader.Start{Kind: logreader.StartCursor, Cursor: weakEnd}})
	if err != nil {
		t.Fatal(err)
	}
	if d.Gap == nil || d.Gap.Reason != logreader.GapLost || d.Gap.Records != uint64(20-len(kept)) {
		t.Errorf("gap %+v, want %d lost", d.Gap, 20-len(kept))
	}
	same(t, values(t, d), []string{"new"})
}

// An fsync interval limits how much a power failure can lose.
func TestIntervalSyncLimitsLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := faultfs.New(faultfs.Config{})
		b := open(t, fs)
		create(t, b, "t", map[string]string{"fsync": "10ms"})
		produceAll(t, b, "t", numbers(0, 20))
		eventually(t, "the interval's sync", func() bool {
			c := open(t, fs.Crash(faultfs.CrashOptions{}))
			defer c.Close()
			got, _ := readAll(t, c, "t", logreader.Start{}, 0)
			return len(got) == 20
		})
	})
}

func TestRetentionByBytesKeepsNewestRecords(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", map[string]string{"retention-bytes": "300000"})
	filler := string(bytes.Repeat([]byte("x"), 1000))
	var list []string
	for i := range 1000 {
		list = append(list, fmt.Sprint("v", i)+filler)
	}
	produceAll(t, b, "t", list)
	eventually(t, "retention", func() bool {
		d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t"})
		if err != nil {
			t.Fatal(err)
		}
		got, r := values(t, d), describe(t, b, "t")
		if r.Bytes < 300_000 {
			t.Fatalf("retention kept %d bytes, want at least 300000", r.Bytes)
		}
		// Retention may still delete records between the fetch and the describe.
		return r.Bytes < 450_000 && d.Gap == nil && got[0] == list[r.Start]
	})
}

// A reader whose position was trimmed gets a gap with the number of missed records.
func TestTrimmedCursorGetsGap(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "t", map[string]string{"segment-bytes": "65536"})
	filler := string(bytes.Repeat([]byte("x"), 1000))
	produceAll(t, b, "t", []string{"v0" + filler, "v1" + filler, "v2" + filler})
	d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t", MaxRecords: 2})
	if err != nil {
		t.Fatal(err)
	}
	for range 500 {
		produceAll(t, b, "t", []string{filler})
	}
	if _, err := b.Topics.Admin().AlterTopic(context.Background(), "t", map[string]string{"retention-bytes": "100000"}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "retention", func() bool { return describe(t, b, "t").Start > 100 })
	d2, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t", Start: logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}})
	if err != nil {
		t.Fatal(err)
	}
	// Retention may still be running, so the count is not exact.
	if d2.Gap == nil || d2.Gap.Reason != logreader.GapRetention || d2.Gap.Records < 99 || d2.Gap.Records > 501 {
		t.Errorf("gap %+v", d2.Gap)
	}
}

// A clock jump must not trigger retention by age.
func TestClockJumpDeletesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var jump atomic.Int64
		clock := func() time.Time { return time.Now().Add(time.Duration(jump.Load())) }
		b := open(t, vfs.NewMem(), func(c *node.Config) { c.Clock = clock })
		create(t, b, "t", map[string]string{"retention-age": "1h"})
		produceAll(t, b, "t", numbers(0, 10))
		jump.Store(int64(24 * time.Hour))
		produceAll(t, b, "t", numbers(10, 20))
		jump.Store(int64(-24 * time.Hour))
		produceAll(t, b, "t", numbers(20, 30))
		for range 5 {
			produceAll(t, b, "t", []string{"tick"})
			virtual.Sleep(20 * time.Millisecond) // two maintenance ticks
		}
		got, _ := readAll(t, b, "t", logreader.Start{}, 0)
		same(t, got[:30], numbers(0, 30))
		last := time.Time{}
		d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t"})
		if err != nil {
			t.Fatal(err)
		}
		for _, at := range appendTimes(t, d) {
			if at.Before(last) {
				t.Errorf("append time ran backwards: %v after %v", at, last)
			}
			last = at
		}
	})
}

func TestRetentionByAgeDeletesOldRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem())
		create(t, b, "t", map[string]string{"retention-age": "1s"})
		produceAll(t, b, "t", numbers(0, 10))
		eventually(t, "retention by age", func() bool {
			r := describe(t, b, "t")
			return r.Start == 10 && r.Records == 0
		})
		produceAll(t, b, "t", []string{"new"})
		got, _ := readAll(t, b, "t", logreader.Start{}, 0)
		same(t, got, []string{"new"})
	})
}

// Records discarded by a repair are reported to readers as lost, and their offsets are not reused.
func TestRepairedTopicReportsLostRecords(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	b := open(t, fs)
	create(t, b, "t", nil)
	produceAll(t, b, "t", numbers(0, 50))
	d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t", MaxRecords: 20})
	if err != nil {
		t.Fatal(err)
	}
	file := fmt.Sprintf("d/segments/%016x-2.seg", uint64(describe(t, b, "t").Segments[0].ID))
	size := int64(describe(t, b, "t").Bytes)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(fs.FlipBit(file, size/2, 1), fs.FlipBit(file, size/2, 2)); err != nil {
		t.Fatal(err)
	}
	report, err := storage.Doctor(fs, "d", true)
	if err != nil || len(report.Findings) != 1 {
		t.Fatalf("%+v, %v", report, err)
	}
	lost := report.Findings[0].Lost
	b = open(t, fs)
	produceAll(t, b, "t", []string{"new"})
	var got []string
	gaps := uint64(0)
	start := logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
	for {
		d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "t", Start: start})
		if err != nil {
			t.Fatal(err)
		}
		if d.Gap != nil {
			if d.Gap.Reason != logreader.GapLost {
				t.Errorf("gap %+v", d.Gap)
			}
			gaps += d.Gap.Records
		}
		got = append(got, values(t, d)...)
		if d.AtEnd {
			break
		}
		start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
	}
	same(t, got, append(numbers(20, 50-int(lost)), "new"))
	if gaps != lost || lost == 0 {
		t.Errorf("readers saw gaps of %d records, but Doctor reported %d lost", gaps, lost)
	}
}

// Replicas are sealed even when a range rolls rapidly, so that they need no recovery at the next start.
func TestRapidRollsSealReplicas(t *testing.T) {
	fs := vfs.NewMem()
	b := open(t, fs)
	create(t, b, "t", map[string]string{"segment-bytes": "64KiB"})
	value := strings.Repeat("v", 60<<10)
	for i := range 300 {
		if err := produce(b, "t", value); err != nil {
			t.Fatalf("append %d: %v", i, err)
		}
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	store, err := storage.Open(fs, "d", storage.Config{BallastReserve: -1, MinFreeBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	open := 0
	for _, s := range store.Segments() {
		if !s.Sealed {
			open++
		}
	}
	if open > 64 {
		t.Errorf("%d of %d segments are open", open, len(store.Segments()))
	}
}
