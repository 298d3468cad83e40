package rpc

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

var callerStore, serverStore = ident.StoreID{1}, ident.StoreID{2}

// link is a Transport that delivers every message to one Endpoint.
type link struct {
	caller, server *Endpoint
	handlers       tasks.Group
	requests       int
}

func newLink(t *testing.T) *link {
	l := &link{}
	cfg := Config{Context: t.Context(), Go: l.handlers.Go}
	l.caller, l.server = New(cfg), New(cfg)
	l.caller.Connect(l)
	t.Cleanup(l.handlers.Stop)
	return l
}

func (l *link) Start(_ ident.StoreID, _ peer.Lane, m peer.Message, _ [][]byte, done func(peer.Message, error)) {
	l.requests++
	l.server.Request(peer.Remote{Store: callerStore}, m, done)
}

func (l *link) Call(ctx context.Context, to ident.StoreID, lane peer.Lane, m peer.Message, _ ...[]byte) (peer.Message, error) {
	var response peer.Message
	done := make(chan error, 1)
	l.Start(to, lane, m, nil, func(m peer.Message, err error) {
		response = m
		done <- err
	})
	select {
	case err := <-done:
		return response, err
	case <-ctx.Done():
		return peer.Message{}, status.New(status.Timeout, "no response")
	}
}

func (l *link) Send(_ ident.StoreID, _ peer.Lane, m peer.Message, _ ...[]byte) bool {
	return l.server.Message(peer.Remote{Store: callerStore}, m) == nil
}

func TestMethodsKeepTheirNumbers(t *testing.T) {
	for i, got := range []peer.Type{
		TypeRaft, TypeReplica, TypePresence, TypeRenewal, TypeGrant, Join.Number, Propose.Number, Produce.Number, HighWatermark.Number,
		ReadSegment.Number, SeekSegment.Number, CountRecords.Number, Reshape.Number, TakeOver.Number, 15, WriteKey.Number,
		ReadKey.Number, ScanKeys.Number, Compact.Number, Coordinate.Number, typeCancel, MissingSegments.Number, WriteKeys.Number,
		ReadKeys.Number, RefreshTopic.Number, Usage.Number, ListClients.Number, CloseClient.Number, Deliver.Number, WrittenTopics.Number,
		EraseStep.Number, HoldAppends.Number, ReleaseAppends.Number, RedisTxn.Number, RecallSessions.Number, EndClaims.Number,
		CopyReplacement.Number, ErasureReport.Number, Stopped.Number, PartitionStep.Number, PartitionTxns.Number,
	} {
		if int(got) != i+1 {
			t.Errorf("message %d has the number %d", i+1, got)
		}
	}
	if Founding.Number != 128 || Invite.Number != 129 {
		t.Errorf("founding and inviting have the numbers %d and %d, want 128 and 129", Founding.Number, Invite.Number)
	}
}

func TestRequestsThatCannotBeServedAreRejected(t *testing.T) {
	l := newLink(t)
	call := func(e *Endpoint) status.Code {
		_, err := RefreshTopic.Call(t.Context(), e, serverStore, &peerpb.ReachRequest{})
		return status.CodeOf(err)
	}
	if got := call(l.server); got != status.Unavailable {
		t.Errorf("without a cluster: %q", got)
	}
	if got := call(l.caller); got != status.ProtocolViolation {
		t.Errorf("without a handler: %q", got)
	}
	RefreshTopic.Handle(l.server, func(context.Context, *peerpb.ReachRequest) (*peerpb.Done, error) { return &peerpb.Done{}, nil })
	if got := call(l.caller); got != "" {
		t.Errorf("with a handler: %q", got)
	}
	answered := make(chan error, 1)
	l.server.Request(peer.Remote{Joining: true}, peer.Message{Type: RefreshTopic.Number}, func(_ peer.Message, err error) { answered <- err })
	if err := <-answered; status.CodeOf(err) != status.ProtocolViolation {
		t.Errorf("from a node that is not a member: %v", err)
	}
	l.handlers.Stop()
	if got := call(l.caller); got != status.Unavailable {
		t.Errorf("after closing: %q", got)
	}
}

func TestCancellationReachesOnlyItsHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(t)
		canceled := make(chan uint32, 2)
		Coordinate.Handle(l.server, func(ctx context.Context, q *peerpb.CoordinateRequest) (*Encoded, error) {
			<-ctx.Done()
			canceled <- q.Part
			return nil, ctx.Err()
		})
		first, cancel := context.WithCancel(t.Context())
		var calls sync.WaitGroup
		for i, ctx := range []context.Context{first, t.Context()} {
			calls.Go(func() { _, _ = Coordinate.Call(ctx, l.caller, serverStore, &peerpb.CoordinateRequest{Part: uint32(i)}) })
			synctest.Wait()
		}
		cancel()
		if synctest.Wait(); len(canceled) != 1 || <-canceled != 0 {
			t.Fatal("canceling the first call did not cancel exactly its handler")
		}
		l.server.Down(callerStore)
		if synctest.Wait(); len(canceled) != 1 {
			t.Fatal("the second handler outlived its caller's connection")
		}
		if calls.Wait(); len(l.server.running.cancels) > 0 {
			t.Error("finished calls are still tracked")
		}
	})
}

func TestCallEndsAfterTimeoutOfItsMethod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLink(t)
		HighWatermark.Handle(l.server, func(ctx context.Context, _ *peerpb.ReachRequest) (*peerpb.ReachResponse, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		for _, wait := range []time.Duration{time.Second, 0} {
			began := time.Now()
			_, err := HighWatermark.LongPoll(wait).Call(t.Context(), l.caller, serverStore, &peerpb.ReachRequest{})
			if took := time.Since(began); status.CodeOf(err) != status.Timeout || took != CallTimeout+wait {
				t.Errorf("a poll for %v ends after %v with %v", wait, took, err)
			}
		}
	})
}

// movingRange is led remotely until a caller has backed off.
type movingRange struct{ local bool }

func (r *movingRange) RemoteLeader() ident.StoreID {
	if r.local {
		return ident.StoreID{}
	}
	return serverStore
}

func (r *movingRange) WaitForChange(context.Context, <-chan struct{}) error {
	r.local = true
	return nil
}

// failOnLeader runs m on a remote leader that fails with code, and reports whether the operation was retried locally.
func failOnLeader[Req, Res Message](t *testing.T, m *Method[Req, Res], retry Retry, code status.Code) (retried bool) {
	l := newLink(t)
	m.Handle(l.server, func(context.Context, Req) (Res, error) { return m.newResponse(), status.New(code, "failed") })
	err := m.OnLeader(t.Context(), l.caller, LeaderCall[Req, Res]{
		Range: &movingRange{}, Request: m.newRequest, Retry: retry,
		Local: func(context.Context) (bool, error) {
			retried = true
			return true, nil
		},
	})
	if retried && err != nil || !retried && status.CodeOf(err) != code {
		t.Errorf("%s after %s: retried %v, error %v", m.Name, code, retried, err)
	}
	return retried
}

func TestOnLeaderRetriesOnlyIdempotentMethods(t *testing.T) {
	for code, transient := range map[status.Code]bool{status.Unavailable: true, status.Unknown: true, status.Timeout: true, status.Overloaded: false} {
		for retry, want := range map[Retry]bool{RetryNever: false, RetryTransient: transient, RetryAlways: true} {
			if got := failOnLeader(t, ReadKey, retry, code); got != want {
				t.Errorf("a read with policy %d after %s: retried %v", retry, code, got)
			}
			if failOnLeader(t, Reshape, retry, code) {
				t.Errorf("a split with policy %d was retried after %s", retry, code)
			}
		}
	}
}

func TestOnLeaderFollowsRangeToItsSuccessor(t *testing.T) {
	l := newLink(t)
	ReadKey.Handle(l.server, func(_ context.Context, q *peerpb.ReadKeyRequest) (*peerpb.KeyValue, error) {
		return &peerpb.KeyValue{Value: q.Key}, nil
	})
	var got string
	call := LeaderCall[*peerpb.ReadKeyRequest, *peerpb.KeyValue]{
		Range:   &movingRange{local: true},
		Local:   func(context.Context) (bool, error) { return false, nil },
		Resolve: func() (Range, error) { return &movingRange{}, nil },
		Request: func() *peerpb.ReadKeyRequest { return &peerpb.ReadKeyRequest{Key: []byte("k")} },
		Response: func(_ context.Context, res *peerpb.KeyValue) error {
			got = string(res.Value)
			return nil
		},
	}
	if err := ReadKey.OnLeader(t.Context(), l.caller, call); err != nil || got != "k" {
		t.Errorf("got %q, %v from the successor", got, err)
	}
	deleted := errors.New("deleted")
	call.Resolve = func() (Range, error) { return nil, deleted }
	if err := ReadKey.OnLeader(t.Context(), l.caller, call); !errors.Is(err, deleted) {
		t.Errorf("got %v for a range without a successor", err)
	}
}

func TestCanceledCallWithGraceReceivesResponse(t *testing.T) {
	for delay, want := range map[time.Duration]string{time.Millisecond: "jobs", time.Minute: ""} {
		synctest.Test(t, func(t *testing.T) {
			l := newLink(t)
			Coordinate.Handle(l.server, func(ctx context.Context, _ *peerpb.CoordinateRequest) (*Encoded, error) {
				<-ctx.Done()
				<-time.After(delay)
				res := Encoded("jobs")
				return &res, nil
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			began := time.Now()
			res, _ := Coordinate.CallWithGrace(ctx, l.caller, serverStore, &peerpb.CoordinateRequest{}, time.Second)
			if took := time.Since(began); string(*res) != want || took != time.Second+min(delay, time.Second) {
				t.Errorf("a handler that responds %v after its cancellation: got %q after %v, want %q", delay, *res, took, want)
			}
		})
	}
}
