// Package kafkatxns drives the entries of Kafka's transactional IDs, whose rules are in package kafkatxn.
//
// The entries are keys of an internal cache (store.go), which the first transactional producer creates. Any node changes an entry by
// compare-and-set (update.go), and then sends the resulting steps to the participants (steps.go). Nothing has to be loaded or handed
// over: if a node stops halfway, the producer's retry, a waiting participant or the sweep (sweep.go) continues from the stored entry.
//
// An error is a kafkatxn.Rejection or a *status.Error. After the latter, the request may have taken effect, and can be repeated.
package kafkatxns

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// Limits bounds the stored entries. A zero field selects its default.
type Limits struct {
	// MaxIDs is the number of transactional IDs that a tenant may have. Default 1,000,000.
	MaxIDs int
	// Lifetime is how long an ID is kept after its last transaction. Default 7 days.
	Lifetime time.Duration
}

// Config holds the dependencies of a Service.
type Config struct {
	Limits
	Control  *controlplane.Control
	Topics   *topics.Manager
	Keys     *kv.Store
	Log      *slog.Logger
	Registry prometheus.Registerer
	// StepGroup durably applies a step to a consumer group.
	StepGroup func(ctx context.Context, group string, t kafkatxn.Txn, s kafkatxn.Step) error
	// CheckTenant returns tenant_not_found if a tenant has been deleted.
	CheckTenant func(ctx context.Context, tenant string) error
	// Protect gives an internal topic the replicas and zones of the most replicated topic with partitions.
	Protect func(ctx context.Context, topic string)
	// OnLimit is called with the name of a limit whenever a request is rejected at it.
	OnLimit func(name string)
}

// The names that Config.OnLimit receives. Package metrics explains them to operators.
const (
	countLimit = "kafka_transactional_ids"
	sizeLimit  = "kafka_transaction_size"
)

// The values of the label outcome.
const (
	committed = "committed"
	aborted   = "aborted"
	timedOut  = "timed_out"
	fenced    = "fenced"
)

// requestTimeout limits one operation. It is below the 30 s for which clients wait.
const requestTimeout = 15 * time.Second

// Service is a broker's access to the entries. It is safe for concurrent use.
type Service struct {
	cfg       Config
	store     *store
	census    *census
	decisions *prometheus.CounterVec
}

// New returns a Service. The caller must run Sweep.
func New(cfg Config) *Service {
	cfg.MaxIDs, cfg.Lifetime = cmp.Or(cfg.MaxIDs, 1_000_000), cmp.Or(cfg.Lifetime, 7*24*time.Hour)
	s := &Service{cfg: cfg, decisions: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quire_kafka_transactions_total",
		Help: "Total number of Kafka transactions that this broker has decided, by outcome: committed, aborted, timed_out or fenced.",
	}, []string{"outcome"})}
	s.store = &store{cfg: &s.cfg}
	s.census = &census{limit: cfg.MaxIDs, count: s.store.count, tenants: map[string]*tally{}}
	for _, outcome := range []string{committed, aborted, timedOut, fenced} {
		s.decisions.WithLabelValues(outcome)
	}
	cfg.Registry.MustRegister(s.decisions)
	return s
}

// Range returns the range that holds all entries, or nil if the local catalog has none. Its leader serves producers fastest.
func (s *Service) Range() *catalog.Range {
	if info := s.store.info(); info != nil {
		return info.Route(0)
	}
	return nil
}

// Leads reports whether this broker leads that range.
func (s *Service) Leads() bool {
	t := s.store.topic()
	return t != nil && t.ActiveRange(0).RemoteLeader().IsZero()
}

func (s *Service) env() kafkatxn.Env {
	return kafkatxn.Env{Now: s.cfg.Topics.Clock().Timestamp(), Timeline: s.cfg.Topics.Timeline()}
}
