package api

import (
	"strings"

	"github.com/quirelog/quire/internal/broker/redisstreams"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/status"
)

// Aliases for the Redis stream types, so that servers need not import the packages that define them.
type (
	// RedisTxn is the context in which a RedisHandler runs.
	RedisTxn = redisstreams.Txn
	// RedisCommands is the state of a stream, with the commands that change it.
	RedisCommands = redisstream.Commands
	// RedisEntry is an entry of a stream.
	RedisEntry = redisstream.Entry
	// RedisID identifies a RedisEntry.
	RedisID = redisstream.ID
	// RedisGroup is a consumer group of a stream.
	RedisGroup = redisstream.Group
	// RedisPending is an entry that has been delivered but not acknowledged.
	RedisPending = redisstream.Pending
	// RedisMember names a consumer of a group.
	RedisMember = redisstream.Member
	// RedisAddOptions are the options of XADD.
	RedisAddOptions = redisstream.AddOptions
	// RedisClaimOptions are the options of XCLAIM and XAUTOCLAIM.
	RedisClaimOptions = redisstream.ClaimOptions
	// RedisClaimer collects the changes of one XCLAIM or XAUTOCLAIM.
	RedisClaimer = redisstream.Claimer
	// RedisStreamLimits limits the memory of streams.
	RedisStreamLimits = redisstreams.Limits
)

// The highest RedisID, and the parser of IDs.
var (
	MaxRedisID   = redisstream.MaxID
	ParseRedisID = redisstream.ParseID
)

// The limit on the entries that a consumer receives at once, and the error of a command that needs an existing stream.
const (
	MaxRedisDelivered = redisstream.MaxDelivered
	ErrNoRedisStream  = redisstream.ErrNoStream
)

// RedisHandler implements an operation on one stream.
type RedisHandler interface {
	// Run reads the stream, changes it through RedisTxn.Commands, and returns the size of its
	// reply in bytes. It may be called several times, and only the last call takes effect.
	Run(t *RedisTxn) (resultBytes int)
	// Accepted may be called before Done, once the operation's changes are ordered in the log ahead of any
	// later append to the topic. It must not block.
	Accepted()
	// Done is called once and must not block. If err is nil, the last Run took effect, and changed reports whether it
	// emitted events. Otherwise the operation had no effect, unless the code of err means an unknown outcome.
	Done(changed bool, err error)
}

// RedisOp is an operation on one stream. It must not be modified until its handler is done.
type RedisOp struct {
	Handler RedisHandler
	Access  RedisAccess
	// Args are the command's arguments that were passed to Redis.Admit, which has already charged the client's
	// quota for them.
	Args [][]byte
	// AnyType makes a key that holds a string count as a missing stream instead of a type error.
	AnyType bool

	r     *Redis
	topic string
	// stored is the size of the events that the handler's last Run emitted, and returned is the size of its
	// result.
	stored, returned int
}

// Submit queues an operation after all earlier ones on the same stream. The operation must already have passed
// Redis.Admit. Submit does not block, and calls the handler only from other goroutines.
func (r *Redis) Submit(at RedisKey, op *RedisOp) {
	if err := r.authorize(op.Access, at.Streams); err != nil {
		go op.Handler.Done(false, err)
		return
	}
	op.r, op.topic = r, at.Streams
	g, joinsCommit := &r.s.service.commit, op.Access != RedisRead
	if q := r.store.streams.Submit(at.Streams, at.Key, (*storeOp)(op)); q != nil && !(joinsCommit && addToCommit(g, &g.streams, q)) {
		go q.Run()
	}
}

// storeOp implements redisstreams.Op and redisstreams.OrderedOp.
type storeOp RedisOp

func (op *storeOp) Accepted() { op.Handler.Accepted() }

func (op *storeOp) Run(t *RedisTxn) {
	if !t.Exists && !op.AnyType {
		if t.Fault = op.r.store.checkNotString(t); t.Fault != nil {
			return
		}
	}
	before := t.EmittedBytes()
	op.returned = op.Handler.Run(t)
	op.stored = t.EmittedBytes() - before
}

var errNoGroup = status.New(status.ReaderNotFound, "the stream has no such group")

func (op *storeOp) Done(changed bool, err error) {
	switch s, action := op.r.s, redisRules[op.Access].audit; {
	case action != "" && err == nil && !changed:
		_ = s.login.About(op.subject()).Audit(action, op.topic, errNoGroup)
	case action != "":
		_ = s.login.About(op.subject()).Audit(action, op.topic, err)
	case err != nil, !s.HasQuota():
	case op.Access == RedisWrite, op.Access == RedisDelete:
		s.chargeExcess(op.stored, totalBytes(op.Args))
	case op.Access == RedisRead, op.Access == RedisConsume:
		s.meter.CountRead(op.returned)
	}
	op.Handler.Done(changed, err)
}

// checkNotString returns a status.WrongTopicType error if the Redis key that a stream command addresses already
// holds a string. Strings are stored in a separate topic, so it looks the key up there.
func (st *RedisStore) checkNotString(t *RedisTxn) error {
	scope, ok := strings.CutSuffix(t.Topic(), RedisStreamTopic)
	if !ok || scope != "" && !strings.HasSuffix(scope, "/"+catalog.DefaultNamespace+"/") {
		return nil
	}
	topic := scope + RedisStringTopic
	if version, ok := st.backend.Keys.TryVersion(topic, t.Key()); ok && version == "" {
		return nil
	}
	v, err := st.backend.Keys.ReadKey(t.Context(), KeyRead{Topic: topic, Key: t.Key()})
	if err == nil && v.Found {
		return status.New(status.WrongTopicType, "the key holds a string")
	}
	return err
}

// Watch sends to the given channel, without blocking, whenever a stream may have new entries, until the
// returned function is called. The read must already have passed Redis.Admit.
func (r *Redis) Watch(at RedisKey, wake chan<- struct{}) (unwatch func()) {
	return r.store.streams.Watch(at.Streams, at.Key, wake)
}
