package kafka

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

var errNoTransactionalID = newError(kerr.TransactionalIDAuthorizationFailed, "a request with a transactional batch must have a transactional ID")

// randomProducerID has 53 bits, which survive clients that keep the ID in a float.
func randomProducerID() int64 {
	var id [8]byte
	_, _ = rand.Read(id[:]) // never fails
	return int64(binary.BigEndian.Uint64(id[:]) >> 11)
}

// production is a Produce request. Clients fill one with up to 100 MiB, so it is not decoded as a whole: each batch is read,
// converted and submitted in turn.
type production struct {
	k      *call
	in     *frameReader
	writer api.KafkaWriter
	// txnID is the transactional ID, or empty.
	txnID string
	// rejection, if not nil, is the outcome of every batch.
	rejection error
	// silent is set for acks=0, and acksAll for acks=-1. timeout is how long the client is willing to wait.
	silent   bool
	acksAll  bool
	timeout  time.Duration
	elements int
	topics   []producedTopic
	outcomes outcomes
}

type producedTopic struct {
	name       string
	partitions []producedPartition
}

type producedPartition struct {
	api.KafkaAppended
	index int32
}

func readProduce(k *call, in *frameReader) error {
	p := &production{k: k, in: in, writer: k.session.Kafka().NewWriter(k.conn.reading)}
	k.requestMemory.of, p.outcomes.member = k.srv.memory.outcomes, k.conn.member
	// A client that is over its quota must wait before it holds memory that others need.
	p.rejection = p.writer.Admit()
	in.widen()
	defer in.narrow()
	if k.version >= 3 {
		if p.txnID = in.stringUpTo(api.MaxKafkaTxnIDBytes + 1); p.txnID != "" {
			p.rejection = cmp.Or(k.checkTxnsSupported(), p.rejection)
		}
	}
	acks := in.int16()
	if acks < -1 || acks > 1 {
		p.rejection = kerr.InvalidRequiredAcks
	}
	p.silent, p.acksAll, p.timeout = acks == 0, acks == -1, time.Duration(in.int32())*time.Millisecond
	p.rejection = cmp.Or(k.conn.noteProduce(p.silent), p.rejection)
	p.topics = make([]producedTopic, p.readCount())
	for i := 0; i < len(p.topics) && in.err == nil; i++ {
		p.readTopic(&p.topics[i])
	}
	in.skipTags()
	if in.skip(in.left); in.err != nil {
		k.conn.prepareToBlock()
		p.outcomes.wait()
		return in.err
	}
	k.outcomes = &p.outcomes
	k.run = func() kmsg.Response {
		if resp := p.finish(); !p.silent {
			return resp
		}
		return nil
	}
	return nil
}

// readCount reads the length of an array, and reserves memory for its elements. It returns 0 after an error.
func (p *production) readCount() int {
	n := p.in.length()
	switch p.elements += n; {
	case p.in.err != nil:
	case p.elements > maxElements:
		p.in.err = errTooManyElements
	default:
		p.in.err = p.reserve(&p.k.requestMemory, p.elements*elementBytes)
	}
	if p.in.err != nil {
		return 0
	}
	return n
}

// reserve resizes a reservation.
func (p *production) reserve(r *reservation, n int) error {
	if r.tryResize(n) {
		return nil
	}
	p.k.conn.prepareToBlock()
	return r.resize(p.k.ctx, n)
}

func (p *production) readTopic(t *producedTopic) {
	t.name = p.in.string()
	t.partitions = make([]producedPartition, p.readCount())
	var info api.TopicInfo
	rejection := p.rejection
	if rejection == nil && len(t.partitions) > 0 {
		info, rejection = p.k.session.Kafka().Lookup(api.MayWrite, t.name)
	}
	rules := rulesOf(&info.Settings, p.k.srv.cfg.Service.Now().Time().UnixMilli())
	for i := 0; i < len(t.partitions) && p.in.err == nil; i++ {
		part := &t.partitions[i]
		part.index = p.in.int32()
		size, err := p.in.length(), rejection
		if err == nil {
			err = cmp.Or(rules.checkBatch(size, p.acksAll), conversionError(kafkabatch.CheckSize(size)))
		}
		if err == nil {
			err = p.readBatch(t.name, &rules, part, size)
		} else {
			p.in.skip(size)
		}
		if err != nil {
			if part.Err = err; isTransient(err) {
				p.k.conn.lanes.block(t.name, part.index)
			}
		}
		p.in.skipTags()
	}
	p.in.skipTags()
}

// readBatch reads a batch and submits it, unless it returns an error.
func (p *production) readBatch(topic string, rules *topicRules, part *producedPartition, size int) error {
	held := &reservation{of: p.k.srv.memory.batches}
	b, err := p.convert(size, rules, held)
	if err == nil {
		b.Topic, b.Partition = topic, part.index
		err = p.submit(b, func(res api.KafkaAppended) {
			part.KafkaAppended = res
			held.shrink(0)
		})
	}
	if err != nil {
		held.shrink(0)
	}
	return err
}

// submit passes a batch to its lane. Unless it returns an error, done receives the batch's final outcome.
func (p *production) submit(b api.KafkaBatch, done func(api.KafkaAppended)) error {
	target, err := p.writer.Accept(&b)
	if err != nil {
		return err
	}
	queued := &laneBatch{KafkaBatch: b, timeout: p.timeout, silent: p.silent, target: target, done: func(res api.KafkaAppended) {
		done(res)
		p.outcomes.arrive()
	}}
	if b.Transactional {
		p.explainRejection(queued)
	}
	queued.records, queued.bytes = b.Size()
	p.outcomes.expect()
	if err = p.k.conn.lanes.submit(queued); err != nil {
		p.outcomes.arrive()
	}
	return err
}

// explainRejection makes a batch that is outside a transaction end with the error of explainNotInTxn. That blocks, which neither a lane
// nor an event loop may.
func (p *production) explainRejection(b *laneBatch) {
	done := b.done
	b.done = func(res api.KafkaAppended) {
		if status.CodeOf(res.Err) != status.ConditionFailed {
			done(res)
			return
		}
		go func() { // the request waits for done
			res.Err = p.k.explainNotInTxn(p.txnID, b.ProducerID, b.Epoch)
			done(res)
		}()
	}
}

// convert reads a batch of the given size. On success, held covers the pieces of the result.
func (p *production) convert(size int, rules *topicRules, held *reservation) (b api.KafkaBatch, err error) {
	var encoded []byte
	if size <= p.in.maxView() {
		encoded = p.in.view(size)
	} else {
		input := reservation{of: p.k.srv.memory.input}
		if p.in.err = p.reserve(&input, size); p.in.err != nil {
			return b, p.in.err
		}
		defer input.shrink(0)
		buffer := getBuffer(size)
		defer putBuffer(buffer)
		encoded = (*buffer)[:size]
		stop := input.guardTransfer(size, p.k.conn.kill)
		p.in.read(encoded)
		stop()
	}
	if p.in.err != nil {
		return b, p.in.err
	}
	parsed, err := kafkabatch.Parse(encoded)
	if err != nil {
		return b, conversionError(err)
	}
	if b.Transactional = parsed.Transactional; b.Transactional && p.txnID == "" {
		return b, errNoTransactionalID
	}
	b.ProducerID, b.Epoch, b.Sequence = parsed.ProducerID, parsed.Epoch, parsed.Sequence
	parsed.KeepForm, parsed.LargeHeaders = p.k.storableForms()
	parsed.Rules = rules.records
	for n := parsed.BufferHint(); ; n = min(max(4*n, 64<<10), kafkabatch.MaxBytes) {
		if err := p.reserve(held, parsed.ConvertBytes(n)); err != nil {
			return b, err
		}
		buffer := getBuffer(n)
		b.Pieces, err = parsed.Convert((*buffer)[:n], rules.maxValueBytes)
		if putBuffer(buffer); !errors.Is(err, kafkabatch.ErrShortBuffer) {
			break
		}
	}
	if err != nil {
		return b, conversionError(err)
	}
	_, stored := b.Size()
	return b, p.reserve(held, stored)
}

// conversionError gives an error of package kafkabatch its code. Clients retry CORRUPT_MESSAGE, so it is only for damage
// in transit.
func conversionError(err error) error {
	code := kerr.InvalidRecord
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kafkabatch.ErrChecksum):
		code = kerr.CorruptMessage
	case errors.Is(err, kafkabatch.ErrOldFormat):
		code = kerr.UnsupportedForMessageFormat
	case errors.Is(err, kafkabatch.ErrTimestamp):
		code = kerr.InvalidTimestamp
	case errors.Is(err, kafkabatch.ErrTooLarge):
		code = kerr.MessageTooLarge
	}
	return &kafkaError{code, err}
}

// finish waits for the outcomes of the batches, and returns the response.
func (p *production) finish() *kmsg.ProduceResponse {
	p.outcomes.wait()
	k := p.k
	resp := &kmsg.ProduceResponse{Version: k.version, ThrottleMillis: k.throttleMillis(api.Write)}
	resp.Topics = make([]kmsg.ProduceResponseTopic, len(p.topics))
	for i, t := range p.topics {
		partitions := make([]kmsg.ProduceResponseTopicPartition, len(t.partitions))
		for j, part := range t.partitions {
			out := &partitions[j]
			out.Default()
			out.Partition, out.BaseOffset, out.LogStartOffset = part.index, part.Offset, part.Start
			out.LogAppendTime = cmp.Or(part.Millis, -1)
			if part.Err != nil {
				out.BaseOffset, out.LogStartOffset = -1, -1
				out.ErrorCode, out.ErrorMessage = k.describeError(txnWriteError(part.Err))
				p.closeAfter(t.name, &part)
			}
			if culprit, ok := errors.AsType[*kafkabatch.RecordError](part.Err); ok {
				out.ErrorRecords = []kmsg.ProduceResponseTopicPartitionErrorRecord{{RelativeOffset: int32(culprit.Index), ErrorMessage: out.ErrorMessage}}
			}
		}
		resp.Topics[i] = kmsg.ProduceResponseTopic{Topic: t.name, Partitions: partitions}
	}
	return resp
}

// closeAfter closes the connection after this request, if a batch that has failed requires it: the client will retry the
// batch, and must not find later ones stored before it. With acks=0, closing is the only way to report an error, as in Kafka.
func (p *production) closeAfter(topic string, part *producedPartition) {
	if !p.silent && !isTransient(part.Err) || p.k.last {
		return
	}
	if p.k.last = true; !errors.Is(part.Err, errBlocked) {
		p.k.srv.warn("closing a kafka connection because a batch was not stored",
			"client", p.k.clientAddress(), "topic", topic, "partition", part.index, "client_gets_error", !p.silent, "error", part.Err)
	}
}
