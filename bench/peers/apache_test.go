package main

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestWarmUpEndsWhenCostIsFlatOrAtLimit(t *testing.T) {
	type series = []time.Duration // in µs per record; the last value repeats
	for name, c := range map[string]struct {
		write, read, compiling series
		limit                  time.Duration
		want                   string
	}{
		"warm":           {series{10}, series{10}, series{0}, time.Hour, "flat after 6 runs"},
		"falling writes": {series{50, 40, 30, 20, 10}, series{10}, series{0}, time.Hour, "flat after 9 runs"},
		"falling reads":  {series{10}, series{40, 30, 20, 10}, series{0}, time.Hour, "flat after 8 runs"},
		"busy compilers": {series{10}, series{10}, series{5, 5, 5, 5, 5, 5, 5, 5, 0}, time.Hour, "flat after 10 runs"},
		"limit":          {series{10}, series{10}, series{5}, 0, "NOT FLAT"},
	} {
		i := -1
		at := func(s series) time.Duration { return s[min(i, len(s)-1)] * time.Microsecond }
		w, err := warm(c.limit, func() (eventResult, error) {
			i++
			return eventResult{sample{requests: 1, cpu: at(c.write)}, sample{requests: 1, cpu: at(c.read)}, at(c.compiling)}, nil
		})
		if err != nil || !strings.HasPrefix(w.String(), c.want) {
			t.Errorf("%s: got %q, %v, want %q", name, w, err, c.want)
		}
	}
}

func TestKafkaComparisonRejectsInvalidArguments(t *testing.T) {
	for args, want := range map[string]string{
		"-only nosuch": "no shape matches", "-warm-up 0s": "must be positive", "batches": "unexpected argument",
		"-nodes 0": "-nodes must be between", "-network-delay 1s": "-network-delay must be between", "-classpath none.jar": "has no Kafka broker",
	} {
		err := run(t.Context(), strings.Fields("kafka "+args), t.Output(), t.Output())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", args, err, want)
		}
	}
}

func TestEventLoadDetectsLostAndChangedRecords(t *testing.T) {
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
	l := &eventLoad{eventShape: eventShapes()[0], brokers: brokers, events: events, topic: "events"}
	admin, err := brokers.dialKafka(ctx, l.topic)
	must(err)
	must(l.createTopic(ctx, admin))
	must(l.write(ctx, time.Millisecond))
	must(l.readBack(ctx, admin))

	lost := l.next()
	if err := l.readBack(ctx, admin); err == nil || !strings.Contains(err.Error(), "but the topic has") {
		t.Errorf("with a lost record: %v", err)
	}
	must(admin.client.ProduceSync(ctx, &kgo.Record{Topic: l.topic, Key: lost.Key, Value: make([]byte, len(lost.Value))}).FirstErr())
	if err := l.readBack(ctx, admin); err == nil || !strings.Contains(err.Error(), "records differ") {
		t.Errorf("with a changed record: %v", err)
	}
}
