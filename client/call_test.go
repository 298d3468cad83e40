package client

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// background runs f in a goroutine and returns a channel for its error.
func background(f func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return done
}

func TestLongPollDoesNotBlockOtherRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		poll := background(func() error {
			got, err := c.Fetch(t.Context(), "orders", FromEnd(), FetchMaxWait(time.Minute))
			if err == nil && string(got.Records[0].Value) != "late" {
				t.Errorf("fetched %q", got.Records[0].Value)
			}
			return err
		})
		p := n.accept()
		slow, _ := p.fetch()
		write := background(func() error {
			_, err := c.Produce(t.Context(), "orders", rec("x"))
			return err
		})
		id, _ := p.produce()
		p.ack(id)
		if err := <-write; err != nil {
			t.Fatal(err)
		}
		p.deliver(slow, 0, "late")
		if err := <-poll; err != nil {
			t.Fatal(err)
		}
	})
}

func TestLateResponseIsDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		ctx, cancel := context.WithCancel(t.Context())
		var resp quirev1.WriteKeyResponse
		done := background(func() error {
			call := newCall(&quirev1.WriteKeyRequest{}, &resp, "writing to %s")
			call.topic = "visits"
			_, err := c.do(ctx, call)
			return err
		})
		p := n.accept()
		id := p.next(wire.TypeWriteKeyRequest).ID
		cancel()
		if err := <-done; !strings.Contains(err.Error(), "canceled while writing to visits") {
			t.Errorf("the call ended with %v", err)
		}
		p.send(wire.TypeWriteKeyResponse, id, &quirev1.WriteKeyResponse{Sum: 7})
		synctest.Wait()
		want(t, resp.Sum, 0)
	})
}

func TestLongPollCancellationReachesBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		ctx, cancel := context.WithCancel(t.Context())
		poll := background(func() error {
			_, err := c.Fetch(ctx, "orders", FromEnd(), FetchMaxWait(time.Minute))
			return err
		})
		p := n.accept()
		id, _ := p.fetch()
		cancel()
		err := <-poll
		wantCode(t, err, status.Canceled)
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%v does not wrap context.Canceled", err)
		}
		if f := p.next(wire.TypeCancel); f.ID != id {
			t.Errorf("canceled request %d, want %d", f.ID, id)
		}
		p.refuse(id, status.Canceled, "canceled")
		// The connection is still usable.
		again := background(func() error { return c.Admin().DeleteTopic(t.Context(), "orders") })
		p.send(wire.TypeDeleteTopicResponse, p.next(wire.TypeDeleteTopicRequest).ID, &quirev1.DeleteTopicResponse{})
		if err := <-again; err != nil {
			t.Fatal(err)
		}
	})
}

func TestRequestDeadlineReturnsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		write := background(func() error {
			_, err := c.Produce(ctx, "orders", rec("x"))
			return err
		})
		n.accept().produce()
		err := <-write
		wantCode(t, err, status.Timeout)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v does not wrap context.DeadlineExceeded", err)
		}
	})
}

func TestReadIsRetriedAfterDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		read := background(func() error {
			_, err := c.Fetch(t.Context(), "orders", FromStart())
			return err
		})
		p := n.accept()
		p.fetch()
		p.hangUp()
		p = n.accept()
		id, _ := p.fetch()
		p.atEnd(id, 0)
		if err := <-read; err != nil {
			t.Fatal(err)
		}
	})
}

func TestUnacknowledgedWriteIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		write := background(func() error {
			_, err := c.Produce(t.Context(), "orders", rec("x"))
			return err
		})
		p := n.accept()
		p.produce()
		p.hangUp()
		wantCode(t, <-write, status.Unknown)
		if len(n.dials) > 0 {
			t.Error("the client connected again for a write that it must not repeat")
		}
	})
}

func TestPartiallySentWriteIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		write := background(func() error {
			_, err := c.Produce(t.Context(), "orders", rec(strings.Repeat("x", 1000)))
			return err
		})
		p := n.accept()
		// The broker reads part of the frame and disconnects.
		if _, err := p.nc.Read(make([]byte, 500)); err != nil {
			t.Fatal(err)
		}
		p.hangUp()
		p = n.accept()
		id, _ := p.produce()
		p.ack(id)
		if err := <-write; err != nil {
			t.Fatal(err)
		}
	})
}

func TestWriteIsRetriedAfterGracefulClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		write := background(func() error {
			_, err := c.Produce(t.Context(), "orders", rec("x"))
			return err
		})
		p := n.accept()
		p.produce()
		p.refuse(0, status.Unavailable, "the broker is shutting down")
		p.hangUp()
		p = n.accept()
		id, _ := p.produce()
		p.ack(id)
		if err := <-write; err != nil {
			t.Fatal(err)
		}
	})
}

func TestWriteRetriesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client(WithProduceRetries(2))
		write := background(func() error {
			_, err := c.Produce(t.Context(), "orders", rec("x"))
			return err
		})
		for range 3 {
			p := n.accept()
			p.produce()
			p.hangUp()
		}
		wantCode(t, <-write, status.Unknown)
	})
}

func TestAmbiguousWriteStaysUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client(WithProduceRetries(1))
		write := background(func() error {
			_, err := c.Produce(t.Context(), "orders", rec("x"))
			return err
		})
		p := n.accept()
		p.produce()
		p.hangUp()
		p = n.accept()
		id, _ := p.produce()
		p.refuse(id, status.DiskFull, "the disk is full")
		err := <-write
		wantCode(t, err, status.Unknown)
		if !strings.Contains(err.Error(), "the disk is full") {
			t.Errorf("error %v does not include the cause", err)
		}
	})
}

// A request that is safe to repeat is retried until the reconnect timeout. If it was a write, it may have been applied.
func TestRepeatableWriteIsUnknownAfterOutage(t *testing.T) {
	for name, tc := range map[string]struct {
		typ  wire.Type
		call func(context.Context, *Client) error
		want status.Code
	}{
		"commit": {wire.TypeSyncGroupRequest, func(ctx context.Context, c *Client) error {
			_, err := (&Member{c: c}).sync(ctx, &quirev1.SyncGroupRequest{Cursor: tokenAt(1)})
			return err
		}, status.Unknown},
		"delete": {wire.TypeDeleteReaderRequest, func(ctx context.Context, c *Client) error {
			return c.Queue("orders", "q").Delete(ctx)
		}, status.Unknown},
		"alter": {wire.TypeAlterTopicRequest, func(ctx context.Context, c *Client) error {
			_, err := c.Admin().AlterTopic(ctx, "orders", map[string]string{"replicas": "3"})
			return err
		}, status.Unknown},
		"read": {wire.TypeDescribeTopicRequest, func(ctx context.Context, c *Client) error {
			_, err := c.Admin().DescribeTopic(ctx, "orders")
			return err
		}, status.Unavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork(t)
				var down atomic.Bool
				n.refuse = func(string) error {
					if down.Load() {
						return syscall.ECONNREFUSED
					}
					return nil
				}
				c := n.client()
				done := background(func() error { return tc.call(t.Context(), c) })
				p := n.accept()
				p.next(tc.typ)
				down.Store(true)
				p.hangUp()
				wantCode(t, <-done, tc.want)
			})
		})
	}
}

func TestOverloadedBrokerIsRetriedBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		write := background(func() error {
			_, err := c.Produce(t.Context(), "orders", rec("x"))
			return err
		})
		p := n.accept()
		begin := time.Now()
		for range maxRejectedTries {
			id, _ := p.produce()
			p.refuse(id, status.Overloaded, "busy")
		}
		wantCode(t, <-write, status.Overloaded)
		if took := time.Since(begin); took < 100*time.Millisecond || took > 200*time.Millisecond {
			t.Errorf("retries took %v, want 100ms to 200ms", took)
		}
	})
}

func TestUnavailableBrokerIsRetriedUntilReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		read := background(func() error {
			_, err := c.Fetch(t.Context(), "orders", FromStart())
			return err
		})
		p := n.accept()
		begin := time.Now()
		for time.Since(begin) < 10*time.Second {
			id, _ := p.fetch()
			p.refuse(id, status.Unavailable, "starting")
		}
		id, _ := p.fetch()
		p.atEnd(id, 0)
		if err := <-read; err != nil {
			t.Fatal(err)
		}
	})
}

func TestPermanentRejectionsAreNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		read := background(func() error {
			_, err := c.Fetch(t.Context(), "orders", FromStart())
			return err
		})
		p := n.accept()
		id, _ := p.fetch()
		p.refuse(id, status.TopicNotFound, "there is no topic orders")
		err := <-read
		wantCode(t, err, status.TopicNotFound)
		want(t, err.Error(), "there is no topic orders (topic_not_found)")
	})
}

func TestInFlightLimitIsRespected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.MaxInFlight = 2
		c := n.client()
		var polls []<-chan error
		for range 3 {
			polls = append(polls, background(func() error {
				_, err := c.Fetch(t.Context(), "orders", FromEnd(), FetchMaxWait(time.Minute))
				return err
			}))
		}
		p := n.accept()
		first, _ := p.fetch()
		second, _ := p.fetch()
		arrived := make(chan uint64, 1)
		go func() {
			id, _ := p.fetch()
			arrived <- id
		}()
		synctest.Wait()
		select {
		case <-arrived:
			t.Fatal("unexpected third request")
		default:
		}
		p.atEnd(first, 0)
		p.atEnd(<-arrived, 0)
		p.atEnd(second, 0)
		for _, poll := range polls {
			if err := <-poll; err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestQueuedRequestCancelsOrMovesToNextConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.hello.MaxInFlight = 1
		c := n.client()
		write := func(ctx context.Context) <-chan error {
			return background(func() error {
				_, err := c.Produce(ctx, "orders", rec("x"))
				return err
			})
		}
		first := write(t.Context())
		b := n.accept()
		b.produce()
		ctx, cancel := context.WithCancel(t.Context())
		second, third := write(ctx), write(t.Context())
		synctest.Wait()
		cancel()
		wantCode(t, <-second, status.Canceled)
		b.hangUp()
		wantCode(t, <-first, status.Unknown)
		b = n.accept()
		id, _ := b.produce()
		b.ack(id)
		if err := <-third; err != nil {
			t.Fatal(err)
		}
	})
}

func TestUnsolicitedResponseClosesConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		write := background(func() error {
			_, err := c.Produce(t.Context(), "orders", rec("x"))
			return err
		})
		p := n.accept()
		id, _ := p.produce()
		p.ack(id + 7)
		err := <-write
		wantCode(t, err, status.Unknown)
		if !strings.Contains(err.Error(), "unknown request ID") {
			t.Errorf("error %v does not mention the unknown request ID", err)
		}
	})
}

func TestStalledWriteClosesConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		write := background(func() error {
			_, err := c.Produce(t.Context(), "orders", rec("x"))
			return err
		})
		n.accept() // accept, but never read
		begin := time.Now()
		p := n.accept()
		if took := time.Since(begin); took < writeStall || took > writeStall+time.Second {
			t.Errorf("timed out after %v, want about writeStall", took)
		}
		id, _ := p.produce()
		p.ack(id)
		if err := <-write; err != nil {
			t.Fatal(err)
		}
	})
}

func TestOversizedBatchIsRejectedLocally(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newNetwork(t).client() // no broker accepts the connection
		for _, test := range []struct {
			name string
			recs []record.Record
			code status.Code
			says string
		}{
			{"no records", nil, status.InvalidArgument, "no records to write"},
			{
				"key",
				[]record.Record{{Key: make([]byte, record.MaxKey+1)}},
				status.RecordTooLarge, "key has 4097 bytes, maximum is 4096",
			},
			{
				"value of the second",
				[]record.Record{rec("x"), {Value: make([]byte, record.MaxValueBound+1)}},
				status.RecordTooLarge, "record 2 of 2",
			},
			{
				"headers",
				[]record.Record{{Headers: make([]record.Header, record.MaxHeaders+1)}},
				status.RecordTooLarge, "65 headers, maximum is 64",
			},
			{"records", make([]record.Record, MaxBatchRecords+1), status.BatchTooLarge, "the limit is 16384"},
			{
				"bytes",
				[]record.Record{{Value: make([]byte, 5<<20)}, {Value: make([]byte, 5<<20)}},
				status.BatchTooLarge, "the first 1 of 2 records",
			},
		} {
			_, err := c.Produce(t.Context(), "orders", test.recs...)
			if status.CodeOf(err) != test.code || !strings.Contains(err.Error(), test.says) {
				t.Errorf("%s: %v, want %s with %q", test.name, err, test.code, test.says)
			}
		}
	})
}
