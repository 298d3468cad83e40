package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/cli/bench"
)

const streamCommand = "rabbitmq-stream"

// streamJob is one benchmark run against a RabbitMQ stream. Producers write uncompressed sub-batches, and one
// consumer then reads and verifies the stream.
type streamJob struct {
	Payload   int `json:"payload_bytes"`
	Producers int `json:"producers"`
	// Batch is the number of messages in a frame, all in one sub-batch. InFlight is the number of unconfirmed frames
	// per producer.
	Batch    int `json:"batch"`
	InFlight int `json:"in_flight"`
	// Credits is the number of chunks that the server may send ahead of the consumer.
	Credits int16 `json:"credits"`
	// Replay measures the reading instead of the writing.
	Replay  bool   `json:"replay,omitempty"`
	Records uint64 `json:"records,omitempty"`

	runFields
}

// streamComparisons returns the workloads for RabbitMQ Streams, which never syncs. The like-for-like rows are
// therefore those in which Quire does not sync either. RabbitMQ was fastest with frames close to its limit of 1 MiB.
func streamComparisons() (all []comparison) {
	small := streamJob{Payload: 256, Producers: 2, Batch: 3500, InFlight: 4, Credits: 4}
	large := streamJob{Payload: 4096, Producers: 2, Batch: 240, InFlight: 4, Credits: 4}
	for _, fsync := range []string{fsyncNever, fsyncAlways} {
		all = append(all,
			comparison{Shape: "batched", Fsync: fsync, Quire: strings.Fields("produce --payload 256"), Peer: small},
			comparison{Shape: "batched-4k", Fsync: fsync, Quire: strings.Fields("produce --payload 4096"), Peer: large})
	}
	replay := func(shape string, j streamJob, records uint64) comparison {
		j.Replay, j.Records = true, records
		return comparison{Shape: shape, Fsync: fsyncNever, Records: records, Peer: j, Quire: []string{"fetch", "--payload", strconv.Itoa(j.Payload)}}
	}
	return append(all, replay("replay", small, 2_000_000), replay("replay-4k", large, 200_000))
}

func (j streamJob) system() string { return streamCommand }

func (j streamJob) mode() string { return "stream" }

func (j streamJob) syncs(bool) string { return fsyncNever }

func (j streamJob) forRun(t runParams) peerJob {
	j.runFields = t.fields(t.systems.rabbit)
	if t.records > 0 {
		j.Records = t.records
	}
	return j
}

// streamSocketBuffer replaces the client's socket buffers of 8 KiB, which throttle large frames.
const streamSocketBuffer = 4 << 20

// run runs the job in a temporary directory.
func (j streamJob) run(ctx context.Context) (*bench.Result, error) {
	dir, err := os.MkdirTemp(j.Dir, "rabbitmq-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	node, err := serveRabbit(ctx, j.Server, dir)
	if err != nil {
		return nil, err
	}
	defer node.stop()
	env, err := stream.NewEnvironment(stream.NewEnvironmentOptions().SetHost("127.0.0.1").SetPort(node.streamPort).
		SetReadBuffer(streamSocketBuffer).SetWriteBuffer(streamSocketBuffer))
	if err != nil {
		return nil, err
	}
	defer env.Close()
	if err := env.DeclareStream(streamName, stream.NewStreamOptions()); err != nil {
		return nil, err
	}
	s := &streamRun{
		streamJob: j, env: env, ledger: bench.NewLedger(j.Producers), times: bench.NewLatencies(),
		content: bench.NewContent(j.Seed, j.Payload, keys, bench.Plan{Workers: j.Producers, Topics: 1}),
	}
	return s.measure(ctx, node.server)
}

// streamRun is the state of a running streamJob.
type streamRun struct {
	streamJob
	env     *stream.Environment
	content *bench.Content
	ledger  *bench.Ledger
	times   *bench.Latencies
}

// measure writes and reads the stream, and returns the result of the phase that the job measures.
func (s *streamRun) measure(ctx context.Context, rabbit *server) (*bench.Result, error) {
	written, err := measureUsage([]*server{rabbit}, s.Payload, func() (uint64, time.Duration, error) {
		elapsed, err := s.write(ctx)
		return s.ledger.Acked(), elapsed, err
	})
	if err != nil {
		return nil, err
	}
	read, err := measureUsage([]*server{rabbit}, s.Payload, func() (uint64, time.Duration, error) {
		elapsed, err := s.read(ctx)
		return s.ledger.Acked(), elapsed, err
	})
	if err != nil {
		return nil, err
	}
	if s.Replay {
		read.Shape, read.Verified = bench.Fetch, true
		return read, nil
	}
	written.Shape, written.Quantiles, written.Verified = bench.Produce, s.times.Quantiles(), true
	return written, nil
}

// streamFrame is a frame that awaits its confirmation.
type streamFrame struct {
	messages int
	started  time.Time
}

// write runs the producers, and returns the time until the last confirmation.
func (s *streamRun) write(ctx context.Context) (time.Duration, error) {
	producers := make([]*stream.Producer, s.Producers)
	for i := range producers {
		// The client's own limit on unconfirmed messages must not be reached before InFlight is.
		options := stream.NewProducerOptions().SetSubEntrySize(s.Batch).SetQueueSize(max(10_000, 2*s.Batch*s.InFlight))
		p, err := s.env.NewProducer(streamName, options)
		if err != nil {
			return 0, err
		}
		producers[i] = p // closed with the environment
	}
	writing, ctx := errgroup.WithContext(ctx)
	start := time.Now()
	for i, p := range producers {
		// The frame that is being confirmed has left the channel.
		frames, confirms := make(chan streamFrame, s.InFlight-1), p.NotifyPublishConfirmation()
		writing.Go(func() error {
			defer close(frames)
			return s.send(ctx, p, i, start, frames)
		})
		writing.Go(func() error {
			// The client blocks, even in Close, until its confirmations are received.
			defer func() {
				go func() {
					for range confirms {
					}
				}()
			}()
			return s.confirm(ctx, i, confirms, frames)
		})
	}
	err := writing.Wait()
	return time.Since(start), err
}

// send publishes one producer's share of the records or, without a number of records, for the job's duration.
func (s *streamRun) send(ctx context.Context, p *stream.Producer, index int, start time.Time, frames chan<- streamFrame) error {
	left := uint64(math.MaxUint64)
	if s.Records > 0 {
		left = shareOf(s.Records, index, s.Producers)
	}
	// BatchSend copies the bodies before it returns, so the messages can be reused.
	bodies, batch := make([][]byte, s.Batch), make([]message.StreamMessage, s.Batch)
	for i := range batch {
		bodies[i] = make([]byte, bench.KeySize+s.Payload)
		batch[i] = amqp.NewMessage(bodies[i])
	}
	for left > 0 && (s.Records > 0 || time.Since(start) < s.Duration) {
		n := int(min(left, uint64(s.Batch)))
		select {
		case frames <- streamFrame{n, time.Now()}:
		case <-ctx.Done():
			return ctx.Err()
		}
		for _, body := range bodies[:n] {
			copy(body, s.content.Record(s.ledger.Sending(index), body[bench.KeySize:]))
		}
		if err := p.BatchSend(batch[:n]); err != nil {
			return err
		}
		left -= uint64(n)
	}
	return nil
}

// confirm waits for the confirmation of each frame. The server confirms a producer's messages in order.
func (s *streamRun) confirm(ctx context.Context, index int, confirms stream.ChannelPublishConfirm, frames <-chan streamFrame) error {
	confirmed := 0
	for f := range frames {
		for confirmed < f.messages {
			select {
			case statuses, ok := <-confirms:
				if !ok {
					return errors.New("RabbitMQ closed a producer")
				}
				for _, status := range statuses {
					if !status.IsConfirmed() {
						return fmt.Errorf("RabbitMQ did not confirm a message: %w", status.GetError())
					}
				}
				confirmed += len(statuses)
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		confirmed -= f.messages
		s.times.Add(index, time.Since(f.started))
	}
	return nil
}

// read verifies the whole stream, and returns the time from subscribing to the last message. Like Quire's client,
// the consumer checks the checksums.
func (s *streamRun) read(ctx context.Context) (time.Duration, error) {
	ctx, cancel := withTimeout(ctx, loadTimeout)
	defer cancel(nil)
	v, want, done := bench.NewVerifier(s.content, s.ledger), s.ledger.Acked(), make(chan struct{})
	v.Topic(0)
	receive := func(_ stream.ConsumerContext, m *amqp.Message) {
		if err := check(v, m.GetData()); err != nil {
			cancel(err)
		} else if v.Read() == want {
			close(done)
		}
	}
	options := stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First()).SetInitialCredits(s.Credits).SetCRCCheck(true)
	start := time.Now()
	if _, err := s.env.NewConsumer(streamName, receive, options); err != nil { // closed with the environment
		return 0, err
	}
	select {
	case <-done:
		return time.Since(start), v.Complete()
	case <-ctx.Done():
		return 0, fmt.Errorf("read %d messages from the stream: %w", want, context.Cause(ctx))
	}
}
