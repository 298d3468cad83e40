package api

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Log appends and reads the records of topics.
type Log struct{ s *Session }

// Log returns the session's operations on records.
func (s *Session) Log() Log { return Log{s} }

// ProduceRequest is a request to append a batch that the client has encoded.
type ProduceRequest struct {
	Topic string
	// Batch belongs to the broker afterwards, even if the request fails.
	Batch []byte
	// KeyRanges is the number of key ranges into which the client currently splits its batches. If it is 0, the
	// broker sends the client no hints about the topic's range boundaries.
	KeyRanges int
	If        Condition
	// WantIDs asks for AppendResult.IDs.
	WantIDs bool
	// EarlierPartitioner is set if the outcome of an earlier attempt is unknown. It is the AppendResult.Partitioner that the client
	// knew then.
	EarlierPartitioner string
	// Generation and KeepGeneration select the partitions of an idempotent batch; see leader.Routes.FixGeneration.
	Generation     uint32
	KeepGeneration bool
	// ToPartition sends a batch that has a batch.KafkaMark to Partition, and overrides the options above. A restore uses it.
	ToPartition bool
	Partition   int32
}

// Produce submits a batch. It blocks only for the client's quota, which is the only use of ctx, so consecutive calls
// keep their order. done is called exactly once, from any goroutine, and must return quickly.
func (l Log) Produce(ctx context.Context, req ProduceRequest, done func(AppendResult, error)) {
	name := req.Topic
	err := l.s.begin(ctx, MayWrite, Write, &req.Topic)
	if err == nil && req.ToPartition && batch.SkipsOffsets(req.Batch) {
		err = cmp.Or(l.s.Authorize(MayManage, name), l.s.requireSkippedOffsets()) // a few bytes can use up a billion offsets
	}
	if err != nil {
		done(AppendResult{}, err)
		return
	}
	if req.ToPartition {
		l.produceToPartition(&req, done)
		return
	}
	l.s.produce(topics.ProduceRequest{
		Topic: req.Topic, Batch: req.Batch, KeyRanges: req.KeyRanges, If: req.If, WantIDs: req.WantIDs, EarlierPartitioner: req.EarlierPartitioner,
		Generation: req.Generation, KeepGeneration: req.KeepGeneration,
	}, done)
}

func (l Log) produceToPartition(req *ProduceRequest, done func(AppendResult, error)) {
	var p topics.Partition
	t, err := l.s.backend.Reader.Lookup(req.Topic)
	if err == nil {
		p, err = t.Partition(req.Partition)
	}
	if err != nil {
		done(AppendResult{}, err)
		return
	}
	l.s.chargeBatch(req.Batch)
	p.Append([][]byte{req.Batch}, done)
}

// produce charges a batch to the client's quota and submits it to the broker. The caller must already have
// checked the permission and the quota.
func (s *Session) produce(req topics.ProduceRequest, done func(AppendResult, error)) {
	s.chargeBatch(req.Batch)
	s.backend.Writer.Produce(req, done)
}

// builders pools batch builders so that their buffers are reused.
var builders = sync.Pool{New: func() any { return batch.NewBuilder(batch.Options{}) }}

// Append appends one record and waits for the result.
func (l Log) Append(ctx context.Context, topic string, rec *record.Record, opts WriteOptions) (res AppendResult, err error) {
	if err := l.s.begin(ctx, MayWrite, Write, &topic); err != nil {
		return res, err
	}
	if opts.MessageID != "" {
		rec.Headers = append(rec.Headers, record.MessageID(opts.MessageID))
	}
	err = l.s.writeIf(ctx, topic, rec.Key, true, &opts, func(c Condition) error {
		b, err := singleRecordBatch(rec, opts.Producer.fields())
		if err != nil {
			return err
		}
		res, err = await(ctx, func(done func(AppendResult, error)) {
			l.s.produce(topics.ProduceRequest{Topic: topic, Batch: b, If: c, Fence: true, WantIDs: opts.WantID}, done)
		})
		return err
	})
	return res, err
}

// singleRecordBatch encodes rec as a batch of one record. The producer argument is nil if the write is not
// idempotent.
func singleRecordBatch(rec *record.Record, by *batch.Producer) ([]byte, error) {
	b := builders.Get().(*batch.Builder)
	defer builders.Put(b)
	b.Reset(batch.Options{Producer: by})
	sequence := uint64(0)
	if by != nil {
		sequence = by.First
	}
	if err := b.AddSequenced(rec, sequence); err != nil {
		return nil, encodingError(err)
	}
	return b.Finish(), nil
}

// encodingError converts an error from encoding a record into a status error.
func encodingError(err error) error {
	if errors.Is(err, batch.ErrTooLarge) {
		return status.New(status.RecordTooLarge, "%w", err)
	}
	return invalid("%w", err)
}

// OpenProducer starts a new session of the named producer, which fences its earlier ones.
func (l Log) OpenProducer(topic, name string) (id batch.ProducerID, session uint64, err error) {
	if err := l.s.resolve(MayWrite, &topic); err != nil {
		return id, 0, err
	}
	return l.s.backend.Producers.OpenProducer(topic, name)
}

// CloseProducer discards a producer's deduplication state. It does not block.
func (l Log) CloseProducer(topic string, id batch.ProducerID, session uint64) error {
	if err := l.s.resolve(MayWrite, &topic); err != nil {
		return err
	}
	return l.s.backend.Producers.CloseProducer(topic, id, session)
}

// ProducerInDoubt reports whether a batch of the producer that this broker has forwarded may still arrive, so that no broker
// may discard the producer's deduplication state.
func (l Log) ProducerInDoubt(topic string, id batch.ProducerID) (bool, error) {
	if err := l.s.resolve(MayWrite, &topic); err != nil {
		return false, err
	}
	return l.s.backend.Producers.InDoubt(id), nil
}

// MaxFetchBytes is the default and maximum size of a fetch.
const MaxFetchBytes = 8 << 20

// Fetch reads records, waiting up to req.Wait for the first. The caller must release the delivery.
func (l Log) Fetch(ctx context.Context, req FetchRequest) (Delivery, error) {
	d, _, err := l.FetchWithin(ctx, req, math.MaxInt)
	return d, err
}

// FetchWithin is like Fetch, for a caller that can hold only the given number of bytes. A result consists of
// whole batches and so can exceed req.MaxBytes. If it also exceeds the caller's limit, FetchWithin discards it
// without charging the client's quota and reports false.
func (l Log) FetchWithin(ctx context.Context, req FetchRequest, limit int) (d Delivery, fits bool, err error) {
	s := l.s
	if err := s.begin(ctx, MayRead, Read, &req.Topic); err != nil {
		return d, false, err
	}
	req.MaxBytes = s.meter.ReadSize(cmp.Or(req.MaxBytes, MaxFetchBytes))
	if d, err = l.fetch(ctx, &req); err != nil {
		return d, false, s.redactCursorError(err)
	}
	if DeliveryBytes(&d) > limit {
		d.Release()
		return Delivery{}, false, nil
	}
	s.chargeDelivery(&d)
	return d, true, nil
}

func (l Log) fetch(ctx context.Context, req *FetchRequest) (Delivery, error) {
	if !l.s.login.ReadsAudit(req.Topic) {
		return l.s.backend.Reader.Fetch(ctx, *req)
	}
	t, err := l.s.backend.Reader.AuditTopic(ctx)
	if err != nil {
		return Delivery{}, err
	}
	return t.Log().Fetch(ctx, *req)
}

// StartAfterVersion returns the start position for reading the records that were written to a key after the
// given version.
func (l Log) StartAfterVersion(key []byte, version string) (Start, error) {
	v, err := leader.ParseVersion(version)
	if err != nil {
		return Start{}, err
	}
	v.Offset++
	return logreader.StartAtVersion(key, v), nil
}

// Subscription is a stream of deliveries with credit-based flow control.
type Subscription interface {
	// Grant adds credit and never blocks.
	Grant(records, bytes uint64)
	// Next blocks until there are both records and credit. It must not be called concurrently.
	Next(ctx context.Context) (Delivery, error)
	Close()
}

// Subscribe starts a subscription, which the caller must close. A quota slows it down but never ends it.
func (l Log) Subscribe(ctx context.Context, req SubscribeRequest) (Subscription, error) {
	if topic, key := req.Topic, req.Filter.Key; req.Mirror.From != "" && key != nil {
		req.Mirror.Intact = func(ctx context.Context) bool { return l.keepsValue(ctx, topic, key) }
	}
	if err := l.s.resolve(MayRead, &req.Topic); err != nil {
		return nil, err
	}
	sub, err := l.subscribe(ctx, &req)
	if err != nil || !l.s.HasQuota() {
		return sub, l.s.redactCursorError(err)
	}
	return meteredSubscription{sub, l.s}, nil
}

// ValuesFrom returns the cursor for Mirror.From, which must be taken before the values are read. It is empty unless the topic
// is a log with a key index.
func (l Log) ValuesFrom(ctx context.Context, topic string) (string, error) {
	if err := l.s.resolve(MayRead, &topic); err != nil || l.s.login.ReadsAudit(topic) {
		return "", err
	}
	if info, err := l.s.backend.Reader.Topic(topic); err != nil || info.Type != LogTopic || !info.Settings.KeyIndex {
		return "", err
	}
	t, err := l.s.backend.Reader.Lookup(topic)
	if err != nil {
		return "", err
	}
	return t.ValuesFrom(ctx)
}

// keepsValue reports whether a key of a log certainly has a value after the removals that this broker knows of.
func (l Log) keepsValue(ctx context.Context, topic string, key []byte) bool {
	if _, err := l.ValuesFrom(ctx, topic); err != nil { // it makes the key's leader apply those removals
		return false
	}
	v, err := l.s.Keys().Read(ctx, KeyRead{Topic: topic, Key: key})
	return err == nil && v.Found
}

func (l Log) subscribe(ctx context.Context, req *SubscribeRequest) (Subscription, error) {
	if !l.s.login.ReadsAudit(req.Topic) {
		return l.s.backend.Reader.Subscribe(ctx, *req)
	}
	t, err := l.s.backend.Reader.AuditTopic(ctx)
	if err != nil {
		return nil, err
	}
	return asSubscription(t.Log().Subscribe(ctx, *req))
}

type meteredSubscription struct {
	Subscription
	s *Session
}

func (m meteredSubscription) Next(ctx context.Context) (Delivery, error) {
	if m.s.meter.Wait(ctx, Read); ctx.Err() != nil {
		return Delivery{}, canceled(ctx)
	}
	d, err := m.Subscription.Next(ctx)
	m.s.chargeDelivery(&d)
	return d, err
}
