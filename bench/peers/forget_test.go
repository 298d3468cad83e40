package main

import (
	"math"
	"strings"
	"testing"
	"time"
)

func TestForgetRejectsInvalidArguments(t *testing.T) {
	for args, want := range map[string]string{
		"-only nosuch": "no shape matches", "-rate 0": "must be positive", "-keys 1000": "must be above -erase-keys",
		"-keys 100001": "at most 100000", "-updates 100000": "at least twice -keys",
	} {
		err := run(t.Context(), strings.Fields("forget "+args), t.Output(), t.Output())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", args, err, want)
		}
	}
}

func TestP99CountsOnlyWritesInFlightDuringPeriod(t *testing.T) {
	millis := func(from, to int64) period { return period{time.UnixMilli(from), time.UnixMilli(to)} }
	writes := []period{millis(0, 90), millis(110, 111), millis(190, 220), millis(300, 400)}
	for _, p := range []period{millis(100, 200), millis(200, 210)} {
		if got := p.p99(writes); math.Abs(got-30_000) > 30 {
			t.Errorf("%v: got %.0f µs, want 30,000", p, got)
		}
	}
}

func TestUpdateLogDetectsWrongRemainingRecords(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, dir := t.Context(), t.TempDir()
	events, err := loadEvents()
	must(err)
	program, err := buildQuire(ctx, dir)
	must(err)
	brokers, err := startQuire(ctx, program, dir, "A", 1, brokerOptions{kafka: true})
	defer deployments{brokers}.stop()
	must(err)
	f := &forgetRun{targetRun: targetRun{keys: 10}, logRecords: 100, events: events, progress: t.Output()}
	l, err := f.loadSpread(ctx, brokers)
	must(err)
	fails := func(want string) {
		t.Helper()
		if err := l.verifyAndDelete(ctx, f.keys); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want an error with %q", err, want)
		}
	}
	fails("100 of 100 records remain, want 10")
	l.records++
	fails("key 0 has lost its last value")
	l.erased[3] = true
	fails("an erased key remains at offset 3")
	l.keys = 2
	fails("the record at offset 2 differs")

	_, err = f.passCPU(ctx, brokers, f.logRecords)
	must(err)
	_, err = f.measureErasure(ctx, brokers, 3)
	must(err)
}
