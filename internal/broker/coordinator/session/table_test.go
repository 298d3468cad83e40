package session

import (
	"context"
	"log/slog"
	"strconv"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/ownership"
)

// sharedKeys is a state store in memory, which several brokers use. Only the one that is named in leader has an epoch.
type sharedKeys struct {
	mu     sync.Mutex
	values map[string]kv.KeyValue
	leader *testBroker
	epoch  ident.Epoch
	writes int
}

func (k *sharedKeys) elect(b *testBroker) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.leader, k.epoch = b, k.epoch+1
}

// testBroker implements the broker, its store and a kind of session: a counter that each request increments.
type testBroker struct {
	Broker
	statestore.Keys
	Service
	keys  *sharedKeys
	table *Table
}

// stores opens the broker's one store.
type stores struct {
	directory.Broker
	keys statestore.Keys
}

func (s stores) StateStore(context.Context, string) (*statestore.Store, error) {
	return statestore.New(s.keys), nil
}

type noObserver struct{ Observer }

func (noObserver) OnLoad(*Target, *ownership.Stored) {}
func (noObserver) OnWrite(*Target, string, bool)     {}
func (noObserver) OnDelete(*Target)                  {}

func newTestBroker(t *testing.T, keys *sharedKeys) *testBroker {
	b := &testBroker{keys: keys}
	env := coord.NewEnv(slog.Default(), prometheus.NewRegistry(), nil)
	t.Cleanup(env.Close)
	b.table = NewTable(env, b, directory.New(env, stores{keys: b}), noObserver{}, Config{MinBaseBytes: 1 << 20, MaxReaders: 1})
	b.table.Register(directory.Group, b)
	return b
}

func (b *testBroker) LeaderEpoch([]byte) ident.Epoch {
	b.keys.mu.Lock()
	defer b.keys.mu.Unlock()
	if b.keys.leader != b {
		return 0
	}
	return b.keys.epoch
}

func (b *testBroker) Value(_ context.Context, key []byte) (kv.KeyValue, error) {
	b.keys.mu.Lock()
	defer b.keys.mu.Unlock()
	return b.keys.values[string(key)], nil
}

func (b *testBroker) Change(w leader.KeyWrite, done func(kv.KeyResult, error)) {
	b.keys.mu.Lock()
	defer b.keys.mu.Unlock()
	if b.keys.values[string(w.Key)].Version != w.IfVersion {
		done(kv.KeyResult{}, leader.ErrKeyChanged)
		return
	}
	b.keys.writes++
	version := strconv.Itoa(b.keys.writes)
	b.keys.values[string(w.Key)] = kv.KeyValue{Found: true, Value: w.Value, Version: version}
	done(kv.KeyResult{Version: version}, nil)
}

func (b *testBroker) NewSession(s *Session) (Handler, Outbox) { return &counter{s: s}, emptyOutbox{} }

// counterHandler supplies the methods that the test does not call. It is nested so that those of NoHooks take precedence.
type counterHandler struct{ Handler }

type counter struct {
	counterHandler
	NoHooks
	s *Session
	n byte
}

func (c *counter) Restore(_ context.Context, stored []byte) (Restored, error) {
	c.n = stored[0]
	return Restored{}, nil
}

func (c *counter) Encode(b []byte) []byte { return append(b, c.n) }

func (c *counter) Notify() {}

func (c *counter) Serve(ctx context.Context, _ wire.Message) (wire.Message, error) {
	c.s.Mutex().Lock()
	c.n++
	res, done := &quirev1.Lag{Records: uint64(c.n)}, c.s.Save()
	c.s.Mutex().Unlock()
	return res, c.s.AwaitSave(ctx, done)
}

type emptyOutbox struct{ Outbox }

func (emptyOutbox) Load(context.Context) error { return nil }
func (emptyOutbox) Take() bool                 { return false }
func (emptyOutbox) Abandon()                   {}

func TestDeposedSessionIsReplacedByStoredState(t *testing.T) {
	to := &Target{Kind: directory.Group, Key: append(directory.PrefixOf(directory.Group, ident.TopicID{}), "counter"...)}
	zero := ownership.Value{State: []byte{0}}
	keys := &sharedKeys{values: map[string]kv.KeyValue{string(to.Key): {Found: true, Value: zero.Append(nil), Version: "0"}}}
	a, b := newTestBroker(t, keys), newTestBroker(t, keys)
	for i, step := range []struct {
		leader, asked *testBroker
		// want is 0 if the broker must answer that it is not the coordinator.
		want uint64
	}{{a, a, 1}, {a, b, 0}, {a, a, 2}, {b, b, 3}, {a, a, 0}, {a, a, 4}} {
		if keys.leader != step.leader {
			keys.elect(step.leader)
		}
		res, err := step.asked.table.Serve(t.Context(), to, &quirev1.Lag{})
		got, _ := res.(*quirev1.Lag)
		if got.GetRecords() != step.want || step.want == 0 && err != error(coord.ErrNotCoordinator) || step.want > 0 && err != nil {
			t.Fatalf("step %d: got %v, %v, want %d", i, got, err, step.want)
		}
	}
}
