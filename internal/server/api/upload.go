package api

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	// UploadBytes is the approximate memory that one Upload uses, for the batch that is being filled and for
	// the copies of the batch that is being appended.
	UploadBytes = 4 * uploadBatchBytes
	// smallUploadBytes is the largest upload without a message ID that is sent without a producer ID. Like a
	// single append, it then leaves no deduplication state in the topic's ranges.
	smallUploadBytes = 256 << 10
	// maxUploadIDs limits the lines of an upload that returns their IDs. A range must remember all of them for a retry.
	maxUploadIDs = 10_000
)

// UploadRequest describes an Upload.
type UploadRequest struct {
	Topic string
	// Idempotency applies to the whole upload. Producer.Sequence is the sequence of line 1.
	Idempotency
	// Size is the size of the client's input, or -1 if it is not known.
	Size int64
	// WantIDs asks for UploadResult.IDs, and limits the number of records.
	WantIDs bool
	// Failed is called from another goroutine when a batch is rejected, so that the caller can stop waiting for input.
	Failed func()
}

// Upload is a streaming append of any number of records, in order. The caller adds each record with the number
// of the input line that it came from, and a goroutine appends them in batches. If an upload is retried with
// the same Idempotency and input, only the missing records are appended.
type Upload struct {
	s     *Session
	queue *uploadQueue
	// sent receives the result of the appending goroutine.
	sent chan error

	maxValue int
	// wantIDs is UploadRequest.WantIDs, and added counts the records.
	wantIDs bool
	added   int
	// reportsDuplicates is set if all nodes report duplicates.
	reportsDuplicates bool
	// firstSequence is the producer sequence number of the record on the first line of the input.
	firstSequence uint64

	// These fields belong to the appending goroutine. producer is nil if the lines have no sequence numbers.
	sender   topics.Upload
	producer *batch.Producer
	result   UploadResult
}

// UploadResult is the outcome of an Upload, also of one that failed.
type UploadResult struct {
	// Records is the number of records that are known to be in the log.
	Records int
	// IDs holds the IDs of those records, if they were requested.
	IDs []string
	// Duplicate tells for each ID whether its record was already in the log. It is not set while some node
	// would not report duplicates.
	Duplicate []bool
	// FailedLine is the first line of the batch that was rejected, or 0.
	FailedLine int
	// Repeated is set if all records were duplicates. ShortWindow is the effective deduplication window if
	// message IDs were evicted early, and otherwise zero.
	Repeated    bool
	ShortWindow time.Duration
}

// Upload starts an upload, which the caller must close.
func (l Log) Upload(ctx context.Context, req UploadRequest) (*Upload, error) {
	s := l.s
	err := s.resolve(MayWrite, &req.Topic)
	// Check the quota once, up front. A rate limit may then delay the upload's batches, but cannot reject them.
	if err == nil && s.admission == nil {
		s, err = s.Admit(ctx, Write)
	}
	if err != nil {
		return nil, err
	}
	topic, err := s.backend.Reader.Topic(req.Topic)
	if err != nil {
		return nil, err
	}
	u := &Upload{s: s, sent: make(chan error, 1), maxValue: int(topic.Settings.MaxValueBytes), firstSequence: 1, wantIDs: req.WantIDs}
	u.reportsDuplicates = l.reportsDuplicates()
	routes := leader.RoutesOf(topic)
	u.sender = topics.Upload{
		Request: topics.ProduceRequest{Topic: req.Topic, WantIDs: req.WantIDs, Generation: routes.Generation(), KeepGeneration: true},
		Produce: s.produce, Cuts: leader.Cuts(topic), Position: routes.SequencedPosition,
	}
	u.chooseProducer(&req, topic.Settings.DuplicateWindow)
	builder := builders.Get().(*batch.Builder)
	builder.Reset(batch.Options{Producer: u.producer})
	u.queue = newUploadQueue(builder)
	go func() { u.sent <- u.sendAll(ctx, req.Failed) }()
	return u, nil
}

// chooseProducer decides how the records of a retried upload are deduplicated. The window argument is how long
// the topic remembers writes for deduplication.
func (u *Upload) chooseProducer(req *UploadRequest, window time.Duration) {
	key := req.MessageID
	if window == 0 {
		key = ""
	}
	switch u.producer = req.Producer.fields(); {
	case u.producer != nil:
		u.firstSequence, u.sender.Request.Fence = u.producer.First, true
	case key != "":
		u.producer = newProducer(producers.UploadID(key), producers.UploadSession, 1)
		u.sender.Request.UploadKey, u.sender.Window = key, window
	case req.Size < 0 || req.Size > smallUploadBytes:
		var random [16]byte
		_, _ = rand.Read(random[:]) // it never fails
		u.producer = newProducer(producers.AnonymousUploadID(random), producers.UploadSession, 1)
	}
}

// Add queues the record of a line, and blocks while the queue is full. Lines start at 1 and must increase.
func (u *Upload) Add(rec *record.Record, line int) error {
	if len(rec.Value) > u.maxValue {
		return status.New(status.RecordTooLarge, "value of %d bytes exceeds the topic's limit of %d", len(rec.Value), u.maxValue)
	}
	if u.added++; u.wantIDs && u.added > maxUploadIDs {
		return status.New(status.BatchTooLarge, "an upload that returns IDs is limited to %d records: send the others in another request", maxUploadIDs)
	}
	return u.queue.add(rec, line, u.sequenceOf(line))
}

// Flush starts appending the queued records without waiting for more. It returns the error of an earlier batch.
func (u *Upload) Flush() error { return u.queue.flush(false) }

// Close waits until the queued records are appended or a batch has failed. It must be called exactly once.
func (u *Upload) Close() (UploadResult, error) {
	_ = u.queue.flush(true) // u.sent has the same error
	err := <-u.sent
	builders.Put(u.queue.builder)
	u.result.Repeated, u.result.ShortWindow = u.result.Records > 0 && !u.sender.Appended, u.sender.ShortWindow
	if u.result.IDs = u.sender.IDs; u.reportsDuplicates {
		u.result.Duplicate = append([]bool{}, u.sender.Duplicate...)
	}
	return u.result, err
}

// sequenceOf returns the producer sequence number for the record on the given input line, or 0 if the upload
// does not use sequence numbers.
func (u *Upload) sequenceOf(line int) uint64 {
	if u.producer == nil {
		return 0
	}
	return u.firstSequence + uint64(line) - 1
}

// sendAll appends the queued batches one after the other, and stops at the first failure.
func (u *Upload) sendAll(ctx context.Context, failed func()) error {
	for {
		b, lines := u.queue.take(u.finish)
		if b == nil {
			return nil
		}
		if err := u.send(ctx, b); err != nil {
			u.result.FailedLine = lines.first
			u.queue.fail(err)
			failed()
			return err
		}
		u.result.Records += lines.records
	}
}

// finish encodes the next batch and sets the producer's low watermark (Floor), at or below which no sequence
// number will be sent again. All earlier lines of the upload are in the log by now, so the watermark can be
// just below the batch. A named producer may have other requests in flight, so its watermark trails by
// producerWindow, as for single writes. An upload that returns IDs keeps the watermark at 0, because a range forgets the
// locations of the records below it, which a retry needs.
func (u *Upload) finish(b *batch.Builder, lines lineSpan) []byte {
	if p := u.producer; p != nil && lines.records > 0 {
		first := u.sequenceOf(lines.first)
		switch *p = *newProducer(p.ID, p.Session, first); {
		case p.Session != producers.UploadSession:
		case u.wantIDs:
			p.Floor, p.Prev = 0, 0
		default:
			p.Floor, p.Prev = first-1, first-1
		}
	}
	return b.Finish()
}

func (u *Upload) send(ctx context.Context, b []byte) error {
	err := u.s.admit(ctx, Write)
	if u.s.Over().Err() != nil {
		return ErrSessionOver
	}
	if err != nil {
		return err
	}
	return u.sender.Append(b)
}
