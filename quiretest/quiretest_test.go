package quiretest_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/quiretest"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func TestRestartKeepsDataAndClients(t *testing.T) {
	broker := quiretest.New(t)
	broker.CreateTopic("files", client.TopicConfig{})
	value := bytes.Repeat([]byte("x"), record.MaxValue)
	// The batch is larger than a journal file.
	if _, err := broker.Client().Produce(t.Context(), "files", record.Record{Value: value}, record.Record{Value: value}); err != nil {
		t.Fatal(err)
	}
	broker.Restart()
	got, err := broker.Client().Fetch(t.Context(), "files", client.FromStart())
	if err != nil || len(got.Records) != 2 || !bytes.Equal(got.Records[1].Value, value) {
		t.Fatalf("Fetch after a restart: %d records, error %v", len(got.Records), err)
	}
}

func TestOutageAndExpiryUnderSynctest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := quiretest.New(t)
		broker.CreateTopic("sessions", client.TopicConfig{Type: client.TopicCache})
		sessions, key := broker.NewClient().Cache("sessions"), []byte("ada")
		if _, err := sessions.Put(t.Context(), key, []byte("token"), client.TTL(time.Minute)); err != nil {
			t.Fatal(err)
		}
		broker.Stop()
		if _, _, err := sessions.Get(t.Context(), key); status.CodeOf(err) != status.Unavailable {
			t.Errorf("Get on a stopped broker: %v, want unavailable", err)
		}
		broker.Start()
		if _, found, err := sessions.Get(t.Context(), key); err != nil || !found {
			t.Errorf("Get before the TTL: found %v, error %v", found, err)
		}
		<-time.After(time.Minute)
		if _, found, err := sessions.Get(t.Context(), key); err != nil || found {
			t.Errorf("Get after the TTL: found %v, error %v", found, err)
		}
	})
}

func TestBrokersAreIsolatedAndCleanedUp(t *testing.T) {
	var first *client.Client
	for range 2 {
		t.Run("same topic", func(t *testing.T) {
			broker := quiretest.New(t)
			broker.CreateTopic("orders", client.TopicConfig{})
			first = broker.Client()
		})
	}
	if _, err := first.Admin().DescribeTopic(t.Context(), "orders"); !errors.Is(err, client.ErrClosed) {
		t.Errorf("call after the test ended: %v, want ErrClosed", err)
	}
}

func TestAdvanceSkipsDaysBesideRunningWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := quiretest.New(t)
		broker.CreateTopic("mails", client.TopicConfig{})
		due := time.Now().Add(1000 * 24 * time.Hour) // a running broker would take an hour of CPU time to get there
		if _, err := broker.Client().Produce(t.Context(), "mails", record.Record{Value: []byte("a"), NotBefore: due}); err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		var ran time.Time
		ended := make(chan error)
		go func() {
			ended <- broker.Client().Queue("mails", "q").Process(ctx, func(context.Context, client.Job) error {
				ran = time.Now()
				stop()
				return nil
			})
		}()
		<-time.After(time.Second)
		broker.Advance(time.Until(due) - time.Minute)
		if err := <-ended; err != nil || ran.Before(due) || ran.After(due.Add(time.Minute)) {
			t.Errorf("Process = %v; the job was due at %v and ran at %v", err, due, ran)
		}
	})
}
