package api

import (
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/broker/kv/optimistic"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// A transaction can run on the leader of its keys, but the client's identity stays on the broker that it is connected to.
// That broker tells the leader which topics the client may use without restriction. The leader declines a transaction
// that needs anything else, so every refusal is decided and audited, and every quota is charged, where the client is.

// ErrDeclined aborts a transaction that runs for another broker, which then runs it itself.
var ErrDeclined = errors.New("the transaction must run on the client's broker")

// RedisBlock holds the commands of a transaction in a form that any broker can run.
type RedisBlock struct {
	Commands [][][]byte
	// AsArray is set if the reply is an array of the commands' replies. RESP3 selects the version of the protocol.
	AsArray, RESP3 bool
}

// RedisResult is the outcome of a transaction that another broker has run.
type RedisResult struct {
	// Reply is the encoded reply, which may be an error. It is empty if the transaction was declined.
	Reply     []byte
	Committed bool
}

// DelegateTxn runs a transaction that has passed AdmitTxn on the leader of its keys, if that saves a round trip. It calls
// block only in that case, which may return nil to prevent it. If the result has no reply and there is no error, nothing
// has happened and the caller must use RunTxn. After an error, the transaction may have been applied.
func (r *Redis) DelegateTxn(ctx context.Context, t *RedisTransaction, block func() *RedisBlock) (RedisResult, error) {
	relay := r.s.service.cfg.Delegation
	// Storage must be reserved between the run and the commit, and its accounts are on this broker.
	if relay == nil || r.delegated != nil || r.s.meter.LimitsStorage() || !t.ReadsAndWrites() {
		return RedisResult{}, nil
	}
	at := &t.Keys[0].Location
	to := relay.Target(at.Strings, at.Key)
	if to.IsZero() || !r.hasFullAccess(at.Strings) || slices.ContainsFunc(t.Watches, func(w RedisWatch) bool { return w.Strings != at.Strings }) {
		return RedisResult{}, nil
	}
	b := block()
	if b == nil {
		return RedisResult{}, nil
	}
	res, err := relay.Send(ctx, to, r.txnRequest(at, b, t.Watches))
	if res == nil {
		return RedisResult{}, err
	}
	if r.s.conn.recordUse(MayRead, at.Strings); res.Records > 0 {
		r.s.conn.recordUse(MayWrite, at.Strings)
	}
	txnClient{r}.Charge(optimistic.Usage{Records: int(res.Records), WrittenBytes: int(res.WrittenBytes), ReadBytes: int(res.ReadBytes)})
	return RedisResult{res.Reply, res.Committed}, nil
}

func (r *Redis) hasFullAccess(topic string) bool {
	return r.s.isUnrestricted() || r.s.allows(MayRead, topic) && r.s.allows(MayWrite, topic)
}

func (r *Redis) txnRequest(at *RedisKey, b *RedisBlock, watches []RedisWatch) *peerpb.RedisTxnRequest {
	q := &peerpb.RedisTxnRequest{
		Topic: at.Strings, Key: at.Key, Tenant: r.s.Tenant(), GrantedTopics: []string{at.Strings}, AsArray: b.AsArray, Resp3: b.RESP3,
	}
	if at.Streams != "" && r.hasFullAccess(at.Streams) {
		q.GrantedTopics = append(q.GrantedTopics, at.Streams)
	}
	// A message is charged for its stored size, which only the broker that publishes it knows.
	if !r.s.HasQuota() && r.hasFullAccess(r.Topics.Messages) {
		q.GrantedTopics = append(q.GrantedTopics, r.Topics.Messages)
	}
	for _, p := range r.prefixes {
		q.Prefixes = append(q.Prefixes, &peerpb.RedisPrefix{Text: []byte(p.Text), Topic: p.Topic})
	}
	for _, args := range b.Commands {
		q.Commands = append(q.Commands, &peerpb.RedisCommand{Args: args})
	}
	for i := range watches {
		w, unchanged := &watches[i], watches[i].Unchanged()
		q.Watches = append(q.Watches, &peerpb.RedisWatch{Key: w.Key, StreamTopic: w.Streams, IfAbsent: unchanged.IfAbsent, IfVersion: unchanged.IfVersion})
	}
	return q
}

// RedisExecutor runs the transaction of another broker's client, with r as its access to the tenant's database.
type RedisExecutor func(tenant string, r *Redis, b *RedisBlock, watches []RedisWatch) RedisResult

// ServeRedis makes this broker run the transactions of other brokers with execute.
func (s *Service) ServeRedis(store *RedisStore, execute RedisExecutor) {
	if s.cfg.Delegation == nil {
		return
	}
	s.cfg.Delegation.Serve(func(q *peerpb.RedisTxnRequest) *peerpb.RedisTxnResponse {
		client := &delegatedClient{granted: q.GrantedTopics}
		r := &Redis{Topics: redisTopicsOf(q.Tenant), s: s.unrestricted, store: store, hasTopics: true, delegated: client}
		client.txnClient = txnClient{r}
		for _, p := range q.Prefixes {
			r.prefixes = append(r.prefixes, RedisPrefix{string(p.Text), p.Topic})
		}
		b := &RedisBlock{AsArray: q.AsArray, RESP3: q.Resp3}
		for _, c := range q.Commands {
			b.Commands = append(b.Commands, c.Args)
		}
		var watches []RedisWatch
		for _, w := range q.Watches {
			at := RedisKey{Strings: q.Topic, Streams: w.StreamTopic, Key: w.Key}
			watches = append(watches, optimistic.NewWatch(at, keyindex.Condition{IfAbsent: w.IfAbsent, IfVersion: w.IfVersion}))
		}
		res, used := execute(q.Tenant, r, b, watches), &client.used
		return &peerpb.RedisTxnResponse{
			Reply: res.Reply, Committed: res.Committed,
			Records: uint64(used.Records), WrittenBytes: uint64(used.WrittenBytes), ReadBytes: uint64(used.ReadBytes),
		}
	})
}

// delegatedClient implements optimistic.Client for the client of another broker.
type delegatedClient struct {
	txnClient
	granted []string
	// exceeded is set once the transaction has tried to use a topic that is not granted.
	exceeded bool
	used     optimistic.Usage
}

// run is like RunTxn. It fails with ErrDeclined if the transaction exceeds its grant, even if a script catches the error.
func (c *delegatedClient) run(ctx context.Context, t *RedisTransaction) error {
	commands := t.Run
	t.Run = func(v *RedisView) error {
		err := commands(v)
		if c.exceeded {
			return ErrDeclined
		}
		return err
	}
	return c.r.store.txns.Run(ctx, c, t)
}

func (c *delegatedClient) require(topic string) error {
	if c.exceeded = c.exceeded || !slices.Contains(c.granted, topic); c.exceeded {
		return ErrDeclined
	}
	return nil
}

func (c *delegatedClient) Authorize(at *RedisKey, _ *KeyWrite, anyType bool) error {
	if err := c.require(at.Strings); err != nil || !anyType || at.Streams == "" {
		return err
	}
	return c.require(at.Streams)
}

func (c *delegatedClient) AuthorizePublish() error { return c.require(c.r.Topics.Messages) }

func (c *delegatedClient) Charge(u optimistic.Usage) { c.used = u }
