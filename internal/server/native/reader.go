package native

import (
	"context"
	"errors"
	"os"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// maxMessage is the maximum size of a request message, excluding its payload. Messages contain only names,
// cursors, keys and settings.
const maxMessage = 64 << 10

// readRequests reads and starts requests until the connection ends. It does not wait for them to finish.
func (c *conn) readRequests() error {
	defer c.flushStaged()
	for {
		// Backpressure: stop reading from a client that does not read its responses.
		if !c.out.wait(c.srv.cfg.MaxInFlight) {
			return context.Cause(c.aborted)
		}
		f, held, err := c.readFrame()
		if err != nil {
			return err
		}
		if err := c.begin(f, held); err != nil {
			return &violation{f.ID, err}
		}
		if err := c.joinLoop(&f); err != nil {
			return err
		}
	}
}

// readFrame reads one frame. It reserves memory for the payload before reading it, and also returns the number
// of bytes reserved.
func (c *conn) readFrame() (f wire.Frame, held int64, err error) {
	if c.reader.Buffered() == 0 {
		c.flushStaged()
	}
	if err := c.reader.Wait(); err != nil {
		return f, 0, err
	}
	timed := false
	whole := func(n int) {
		// Set a deadline only if the frame is incomplete. Most small frames are already buffered.
		if c.reader.Buffered() < n {
			c.flushStaged()
			timed = true
			c.setReadTimeout(c.srv.cfg.FrameTimeout)
		}
	}
	whole(wire.HeaderSize)
	h, err := c.reader.Header()
	if err == nil {
		err = checkHeader(h)
	}
	if err != nil {
		return f, 0, c.slowFrame(c.readError(h.ID, err))
	}
	if held, err = c.reservePayload(h.Payload); err != nil {
		return f, 0, err
	}
	whole(h.Message + h.Payload)
	if f, err = c.reader.Body(); err != nil {
		c.produces.release(held)
		return f, 0, c.slowFrame(c.readError(h.ID, err))
	}
	if timed {
		c.setReadTimeout(0)
	}
	c.srv.metrics.bytesIn.Add(float64(wire.HeaderSize + h.Message + h.Payload))
	return f, held, nil
}

// flushStaged sends the responses that were buffered for coalescing. The reader goroutine must call it before
// anything that may block.
func (c *conn) flushStaged() {
	if n := c.out.flush(); n > 0 {
		c.srv.metrics.bytesOut.Add(float64(n))
	}
}

// checkHeader rejects an invalid frame before its body is read.
func checkHeader(h wire.Header) error {
	switch {
	case wire.Lookup(h.Type) == nil:
		return status.New(status.ProtocolViolation, "%v is not a request", h.Type)
	case h.ID == 0:
		return status.New(status.ProtocolViolation, "%v uses request id 0, which is reserved", h.Type)
	case h.Message > maxMessage:
		return status.New(status.FrameTooLarge,
			"%v of %d bytes exceeds the limit of %d", h.Type, h.Message, maxMessage)
	case h.Payload > 0 && !h.Type.HasPayload():
		return status.New(status.ProtocolViolation, "%v must not have a payload", h.Type)
	}
	return nil
}

// reservePayload blocks until it has reserved budget for a payload of n bytes.
func (c *conn) reservePayload(n int) (int64, error) {
	if n == 0 {
		return 0, nil
	}
	if c.produces.wouldBlock(int64(n)) {
		c.srv.metrics.limit(limitProduceBytes)
		c.flushStaged()
		defer c.startKeepalives()()
	}
	return c.produces.acquire(c.stopping, int64(n))
}

func (c *conn) slowFrame(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) && c.stopping.Err() == nil {
		c.srv.metrics.limit(limitFrameTime)
	}
	return err
}

// begin starts the request in frame f, and takes over the memory reserved for its payload. An error means that
// the client violated the protocol.
func (c *conn) begin(f wire.Frame, held int64) error {
	switch f.Type {
	case wire.TypeProduceRequest:
		return c.produce(f, held)
	case wire.TypeFetchRequest:
		return c.fetch(f)
	case wire.TypeSubscribeRequest:
		return c.subscribe(f)
	case wire.TypeCredit:
		return c.credit(f)
	case wire.TypeCancel:
		return c.cancelRequest(f)
	case wire.TypePingRequest:
		return c.ping(f)
	case wire.TypeWriteKeyRequest:
		return c.writeKey(f, held)
	case wire.TypeReadKeyRequest:
		return c.readKey(f)
	case wire.TypeAccessFileRequest:
		return c.accessFile(f, held)
	case wire.TypeAlterQueueRequest:
		return c.alterQueue(f, held)
	case wire.TypeCommitRequest:
		return c.commitTransaction(f, held)
	}
	if wire.Lookup(f.Type).Class == wire.Interruptible {
		return c.coordinate(f)
	}
	return c.topic(f)
}

// register adds f to the requests in flight. If there are too many, it sends the client an error and returns
// false. A non-nil error is a protocol violation.
func (c *conn) register(f wire.Frame, r *request) (bool, error) {
	err := c.requests.begin(f.ID, r)
	if status.CodeOf(err) != status.LimitReached {
		return err == nil, err
	}
	c.srv.metrics.limit(limitInFlight)
	c.srv.metrics.ended(f.Type, err)
	c.sendError(f.ID, err)
	return false, nil
}

// produce submits a batch to the broker. Only the reader calls it, which preserves the order of a connection's
// writes.
func (c *conn) produce(f wire.Frame, held int64) error {
	var m quirev1.ProduceRequest
	err := f.Unmarshal(&m)
	ok := false
	if err == nil {
		ok, err = c.register(f, uncancelable)
	}
	if !ok {
		c.produces.release(held)
		return err
	}
	c.adviseRoute(&m)
	id := f.ID
	req := api.ProduceRequest{
		Topic: m.Topic, Batch: f.Payload, KeyRanges: int(m.Bands), If: api.Condition{IfAbsent: m.IfAbsent, IfVersion: m.IfVersion}, WantIDs: m.WantIds,
		ToPartition: m.Target != nil, Partition: int32(m.Target.GetPartition()), EarlierPartitioner: m.EarlierPartitioner,
	}
	req.Generation, req.KeepGeneration = m.Generation, m.KeepGeneration
	conditional := req.If != api.Condition{}
	response := new(quirev1.ProduceResponse) // allocated here to keep the group commit short
	c.beginWrite()
	c.session.Log().Produce(c.stopping, req, func(res api.AppendResult, err error) {
		*response = quirev1.ProduceResponse{
			AppendTimeUs: int64(res.AppendTime), Cuts: positions(res.Cuts), Repeated: res.Duplicate, Ids: res.IDs, Duplicates: res.Dropped,
			BatchBytes: uint32(res.BatchBytes), ShortWindowUs: uint64(res.ShortWindow.Microseconds()), Partitioner: res.Partitioner,
		}
		if conditional {
			response.Version = res.Version.String()
		}
		c.completeWrite(writeResult{wire.TypeProduceRequest, id, held, response, err})
	})
	return nil
}

// beginWrite counts a write as in flight before it is submitted. If the client has a quota, it also sends any
// buffered responses, because submitting may block the reader goroutine. Blocking keeps writes in order and
// makes them queue in the client's memory rather than the broker's.
func (c *conn) beginWrite() {
	if c.session.HasQuota() {
		c.flushStaged()
	}
	c.srv.producing.Add(1)
}

// credit grants flow-control credit to a subscription. Credit for a finished subscription is ignored.
func (c *conn) credit(f wire.Frame) error {
	var m quirev1.Credit
	if err := f.Unmarshal(&m); err != nil {
		return err
	}
	r := c.requests.get(f.ID)
	switch {
	case r == nil:
	case r.window == nil:
		return status.New(status.ProtocolViolation, "cannot grant credit to request %d, which is not a subscription", f.ID)
	default:
		r.window.grant(m.Records, m.Bytes)
	}
	return nil
}

// cancelRequest handles a Cancel frame. It does nothing if the request has finished or cannot be canceled.
func (c *conn) cancelRequest(f wire.Frame) error {
	var m quirev1.Cancel
	if err := f.Unmarshal(&m); err != nil {
		return err
	}
	if r := c.requests.get(f.ID); r != nil && r.cancel != nil {
		r.cancel(errCanceled)
	}
	return nil
}

var errCanceled = status.New(status.Canceled, "the client canceled the request")
