package leader

import (
	"errors"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// excludedEnv is the environment of a node that can be taken out of service.
type excludedEnv struct {
	*fakeEnv
	excluded bool
}

func (e *excludedEnv) Alive(ident.StoreID) bool { return !e.excluded }

func TestStuckLeaderOutOfServiceRejectsAppendsAtOnce(t *testing.T) {
	r, w := serve(t, catalog.Cache)
	env := &excludedEnv{fakeEnv: w}
	r.cfg.Env = env
	rejects := func(at time.Duration) bool {
		put := KeyWrite{Key: []byte("k")}
		if err := r.Append(put.Append(quorum.Instant(at), func(Result, error) {})); err != nil {
			t.Fatal(err)
		}
		done := r.Completions()
		return len(done) == 1 && errors.Is(done[0].Err, ErrNoLeader)
	}
	if rejects(0) || rejects(5*time.Second) {
		t.Error("a slow leader in service rejects appends")
	}
	if env.excluded = true; !rejects(5 * time.Second) {
		t.Error("a stuck leader out of service accepts an append")
	}
	if w.settle(r, quorum.Committed); rejects(6 * time.Second) {
		t.Error("a leader out of service that still commits rejects an append")
	}
}
