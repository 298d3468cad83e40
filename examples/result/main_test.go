package main

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/quiretest"
)

func TestEachCallerGetsItsResultAcrossRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := newBroker(t)
		var callers sync.WaitGroup
		for n := range int64(10) {
			id := strconv.FormatInt(n, 10)
			mustSubmit(t, broker, id, id)
			callers.Go(func() {
				if got, err := awaitFor(t, broker, id); got != n*n || err != nil {
					t.Errorf("the square of %d is %d, %v", n, got, err)
				}
			})
		}
		time.Sleep(time.Second)
		broker.Restart()
		runWorker(t, broker)
		callers.Wait()
	})
}

func TestLateCallerGetsStoredResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := newBroker(t)
		mustSubmit(t, broker, "a", "12")
		mustSubmit(t, broker, "a", "13") // a duplicate
		runWorker(t, broker)
		if got, err := awaitFor(t, broker, "a"); got != 144 || err != nil {
			t.Errorf("got %d, %v, want 144", got, err)
		}
	})
}

func TestCallerGetsPermanentFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := newBroker(t)
		mustSubmit(t, broker, "a", "twelve")
		runWorker(t, broker)
		if _, err := awaitFor(t, broker, "a"); err == nil || !strings.Contains(err.Error(), `"twelve" is not`) {
			t.Errorf("got %v, want the worker's error", err)
		}
	})
}

func TestWaitEndsAtDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := newBroker(t)
		mustSubmit(t, broker, "a", "12")
		if _, err := awaitFor(t, broker, "a"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v without a worker, want the deadline's error", err)
		}
	})
}

func newBroker(t *testing.T) *quiretest.Broker {
	broker := quiretest.New(t)
	broker.CreateTopic("requests", client.TopicConfig{})
	broker.CreateTopic("results", client.TopicConfig{Type: client.TopicCache})
	return broker
}

func mustSubmit(t *testing.T, broker *quiretest.Broker, id, input string) {
	t.Helper()
	if err := submit(t.Context(), broker.Client(), id, input); err != nil {
		t.Fatal(err)
	}
}

func awaitFor(t *testing.T, broker *quiretest.Broker, id string) (int64, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return await(ctx, broker.Client(), id)
}

func runWorker(t *testing.T, broker *quiretest.Broker) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := work(ctx, broker.Client()); err != nil {
		t.Error(err)
	}
}
