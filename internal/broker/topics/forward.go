package topics

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// This file forwards appends to a remote leader. The handlers are in peerserver.go.

// forward sends an append to the range's remote leader, without waiting for the response.
func (r *Range) forward(to ident.StoreID, a leader.Append) {
	method, produce := rpc.Produce, &peerpb.ProduceRequest{Topic: r.t.id[:], Range: uint64(r.id)}
	req := wire.Message(produce)
	payload := a.Payload()
	switch {
	case a.Kind == leader.AppendDelivery:
		method, payload = rpc.Deliver, a.Delivery.Encode()
	case a.Kind == leader.AppendKeyOps:
		method, req = r.keyRequest(&a)
	case a.Kind == leader.AppendTxnStep:
		method, req = rpc.PartitionStep, stepRequest(r, a.Step)
	case a.Kind == leader.AppendFence:
		produce.FenceProducer, produce.FenceSession = a.Producer().ID[:], a.Producer().Session
	default:
		produce.IfAbsent, produce.IfVersion, produce.UploadKey = a.If().IfAbsent, a.If().IfVersion, []byte(a.UploadKey)
		produce.Priority, produce.WantIds, produce.After = uint32(a.Priority), a.WantIDs, a.Predecessor()
	}
	// The leader modifies only its own copy of the batch, so a.Batch can be sent again.
	typ := method.Number
	err := method.Start(r.b.rpc, to, req, payload, func(m peer.Message, err error) {
		m.Type = typ
		r.onForwardResponse(a, m, err)
	})
	if err != nil {
		r.b.continueAppend(&a, func() { r.b.RejectAppend(&a, err) })
	}
}

// onForwardResponse handles the response to a forwarded append. The append is retried if it certainly had no
// effect, or if its outcome is unknown but a retry would be deduplicated. Otherwise it is completed.
func (r *Range) onForwardResponse(a leader.Append, m peer.Message, err error) {
	answer := leader.Completion{Append: a, Err: err}
	if err == nil {
		answer.Result, answer.Err = parseForwardResponse(&a, &m)
	}
	code := status.CodeOf(err)
	if code == status.Overloaded || code == status.FrameTooLarge || catalog.IsReadOnly(err) && r.b.ReadOnly() {
		// These errors can be reported synchronously, while the sender still holds the range lock, so reject
		// the append in another goroutine.
		r.b.continueAppend(&a, func() { r.b.RejectAppend(&a, err) })
		return
	}
	if code == status.Unknown && a.Kind == leader.AppendTxnStep {
		code, a.Ambiguous = status.Unavailable, true // a step is idempotent
	}
	if code == status.Unavailable || code == status.Unknown && a.Producer() != nil {
		if code == status.Unknown {
			r.b.sessions.ambiguous.add(a.Producer().ID)
			a.Ambiguous = true
		}
		r.b.continueAppend(&a, func() { r.retryAppend(a) })
		return
	}
	r.b.completeAppend(&answer, r.b.replicas.Now(), nil)
}

// parseForwardResponse decodes the leader's response to a forwarded append or key write.
func parseForwardResponse(a *leader.Append, m *peer.Message) (leader.Result, error) {
	if a.Kind == leader.AppendKeyOps {
		return parseKeyResponse(a, m.Type, m.Body)
	}
	if a.Kind == leader.AppendDelivery {
		receipt, err := outbox.DecodeReceipt(m.Body)
		return leader.Result{Receipt: receipt}, err
	}
	var res peerpb.ProduceResponse
	err := res.UnmarshalVT(m.Body)
	if err == nil && res.Code != "" {
		err = rejectionFromPB(&res)
	}
	version := keyindex.Version{Epoch: ident.Epoch(res.Epoch), Offset: ident.Offset(res.Offset)}
	return leader.Result{
		AppendTime: ident.Timestamp(res.AppendTimeUs), Duplicate: res.Repeated, Version: version, IDs: res.Ids, Dropped: res.Duplicates,
		ShortWindow: time.Duration(res.ShortWindowUs) * time.Microsecond, KafkaOffset: res.KafkaOffset,
	}, err
}

// rejectionToPB encodes an error together with its retry details. rejectionFromPB decodes it.
func rejectionToPB(err error) *peerpb.ProduceResponse {
	m := &peerpb.ProduceResponse{Code: string(status.CodeOf(err)), Message: err.Error(), Reason: string(status.ReasonOf(err))}
	if r := leader.AsRejection(err); r != nil {
		m.Message, m.Appended = r.Err.Message, r.Appended
		for _, c := range r.Cuts {
			m.Cuts = append(m.Cuts, uint64(c))
		}
	}
	return m
}

// receivedError returns the error that a leader has reported inside a response.
func receivedError(code, message, reason string) *status.Error {
	err := status.New(status.Code(code), "%s", message)
	err.Reason = wire.ReceivedReason(reason, err.Code, err.Message)
	return err
}

func rejectionFromPB(m *peerpb.ProduceResponse) error {
	err := receivedError(m.Code, m.Message, m.Reason)
	if len(m.Cuts)+len(m.Appended) == 0 {
		return err
	}
	r := &leader.Rejection{Err: err, Appended: m.Appended}
	for _, c := range m.Cuts {
		r.Cuts = append(r.Cuts, ident.Position(c))
	}
	return r
}
