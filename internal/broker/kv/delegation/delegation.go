// Package delegation carries Redis transactions and scripts to the broker that leads their keys, where reading a key
// takes no round trip and the transactions of all brokers share their commits.
//
// A transaction is sent at most once. The leader may decline it without effect, and the sender then runs it itself. If
// no response arrives, the outcome is unknown. Decision 090 gives the reasons.
package delegation

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

const (
	// maxRunning limits the transactions that a broker runs for others at once.
	maxRunning = 1024
	// absencePause is how long no transaction is sent to a leader that has no Redis server.
	absencePause = 10 * time.Second
)

var errNoServer = status.New(status.NotSupported, "this broker has no Redis server")

// Executor runs a transaction for another broker. It returns nil to decline it.
type Executor func(*peerpb.RedisTxnRequest) *peerpb.RedisTxnResponse

// Relay sends and receives the transactions of one broker. It is safe for concurrent use.
type Relay struct {
	topics   *topics.Manager
	executor atomic.Pointer[Executor]
	running  atomic.Int32
	// absent is the last leader that was found to have no Redis server.
	absent atomic.Pointer[absence]
}

type absence struct {
	store ident.StoreID
	until quorum.Instant
}

// New returns a Relay, which declines the transactions of other brokers until Serve is called.
func New(m *topics.Manager) *Relay {
	r := &Relay{topics: m}
	rpc.RedisTxn.Handle(m.RPC(), r.handle)
	return r
}

// Serve sets the function that runs the transactions of other brokers.
func (r *Relay) Serve(e Executor) { r.executor.Store(&e) }

// Target returns the broker that should run a transaction on a key, or zero if this one should.
func (r *Relay) Target(topic string, key []byte) ident.StoreID {
	t, err := r.topics.Lookup(topic)
	if err != nil {
		return ident.StoreID{}
	}
	to := t.ActiveRange(keyspace.PositionOf(key)).RemoteLeader()
	if a := r.absent.Load(); a != nil && a.store == to && r.topics.Elapsed() < a.until {
		return ident.StoreID{}
	}
	return to
}

// Send runs a transaction on another broker. It returns neither a response nor an error if the transaction certainly had
// no effect and the caller must run it. After an error, the transaction may have been applied.
func (r *Relay) Send(ctx context.Context, to ident.StoreID, q *peerpb.RedisTxnRequest) (*peerpb.RedisTxnResponse, error) {
	res, err := rpc.RedisTxn.Call(ctx, r.topics.RPC(), to, q)
	if err == nil && len(res.Reply) > 0 {
		return res, nil
	}
	if status.CodeOf(err) == status.NotSupported {
		r.absent.Store(&absence{to, r.topics.Elapsed().Add(absencePause)})
	}
	return nil, unconfirmed(err)
}

// unconfirmed returns the error for a call that brought no reply, or nil if the transaction certainly had no effect.
func unconfirmed(err error) error {
	// The handler reports the errors of a transaction in its reply, so these codes mean that it has not started one.
	if code := status.CodeOf(err); err == nil || code == status.Unavailable || code == status.Overloaded || code == status.NotSupported {
		return nil
	}
	return status.New(status.Unknown, "the leader did not confirm the transaction or script, which may have been applied: %v", err)
}

func (r *Relay) handle(_ context.Context, q *peerpb.RedisTxnRequest) (*peerpb.RedisTxnResponse, error) {
	execute := r.executor.Load()
	if execute == nil {
		return nil, errNoServer
	}
	defer r.running.Add(-1)
	if r.running.Add(1) <= maxRunning && r.leads(q.Topic, q.Key) {
		if res := (*execute)(q); res != nil {
			return res, nil
		}
	}
	return &peerpb.RedisTxnResponse{}, nil
}

func (r *Relay) leads(topic string, key []byte) bool {
	t, err := r.topics.Lookup(topic)
	return err == nil && t.ActiveRange(keyspace.PositionOf(key)).RemoteLeader().IsZero()
}
