package main

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/quiretest"
)

func TestSchedulersFireEachPeriodOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker, start := newBroker(t), time.Now()
		runSchedulers(t, broker, 3*time.Minute+time.Second)
		expectPeriods(t, broker, start, -1, 0, 1, 2, 3)
	})
}

func TestOneJobCoversDowntimeOfAllSchedulers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker, start := newBroker(t), time.Now()
		runSchedulers(t, broker, time.Second)
		time.Sleep(30 * time.Minute)
		broker.Restart()
		runSchedulers(t, broker, time.Minute)
		expectPeriods(t, broker, start, -1, 0, 30, 31)
	})
}

func TestSchedulerWithSlowClockRepeatsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker, start := newBroker(t), time.Now()
		runSchedulers(t, broker, 10*time.Minute+time.Second)
		if err := fire(t.Context(), broker.Client(), "reports", period{From: start, To: start.Add(time.Minute)}); err != nil {
			t.Fatal(err)
		}
		expectPeriods(t, broker, start, -1, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	})
}

func newBroker(t *testing.T) *quiretest.Broker {
	broker := quiretest.New(t)
	broker.CreateTopic("schedules", client.TopicConfig{Type: client.TopicCache})
	broker.CreateTopic("reports", client.TopicConfig{})
	return broker
}

// runSchedulers runs five schedulers, which all wake up at the same instants.
func runSchedulers(t *testing.T, broker *quiretest.Broker, d time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	var schedulers sync.WaitGroup
	for range 5 {
		c := broker.NewClient()
		schedulers.Go(func() { schedule(ctx, c, "reports", time.Minute) })
	}
	schedulers.Wait()
}

// expectPeriods checks that there is one job between each two adjacent bounds, which are minutes after start.
func expectPeriods(t *testing.T, broker *quiretest.Broker, start time.Time, bounds ...float64) {
	t.Helper()
	page, err := broker.Client().Fetch(t.Context(), "reports", client.FromStart())
	if err != nil {
		t.Fatal(err)
	}
	var got, want [][2]float64
	for _, job := range page.Records {
		var p period
		if err := json.Unmarshal(job.Value, &p); err != nil {
			t.Fatal(err)
		}
		got = append(got, [2]float64{p.From.Sub(start).Minutes(), p.To.Sub(start).Minutes()})
	}
	for i := range len(bounds) - 1 {
		want = append(want, [2]float64{bounds[i], bounds[i+1]})
	}
	if !slices.Equal(got, want) {
		t.Errorf("the jobs cover the minutes %v, want %v", got, want)
	}
}
