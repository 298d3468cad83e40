//go:build simruntime

package clustersim

import (
	"cmp"
	"context"
	"encoding/binary"
	"net"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// leaseAudit checks that a receipt stays valid until its lease expires, unless its job is settled or canceled, its queue is reset, or
// an unplanned fault occurs. It reads the frames of all native clients, so it covers every workload that holds leases, also
// those whose workers handle a stale receipt without reporting it.
type leaseAudit struct {
	w      *world
	leases map[string]*auditedLease // by receipt
	// controls holds, for each job or queue, the times until which requests for it may end leases.
	controls map[jobName][]*time.Time
}

// jobName identifies a job. Without an ID it stands for all jobs of a queue.
type jobName struct{ topic, queue, id string }

type auditedLease struct {
	job jobName
	// claimed is when the claim was sent, and until the earliest time at which the lease may expire.
	claimed, until time.Time
	// acks and others count the requests that may have settled the job.
	acks, others int
	// erasable, if not nil, reports whether an erasure may have canceled the job.
	erasable func() bool
}

// exchange is a request that waits for its response.
type exchange struct {
	request wire.Message
	sent    time.Time
	// controlEnd belongs to a request that ends leases.
	controlEnd *time.Time
}

func leaseOf(ms uint64) time.Duration {
	return cmp.Or(time.Duration(ms)*time.Millisecond, 30*time.Second)
}

// onRequest notes what a request may do to leases.
func (a *leaseAudit) onRequest(m wire.Message) exchange {
	x := exchange{request: m, sent: time.Now()}
	control := func(name jobName) {
		x.controlEnd = new(x.sent.Add(eventualTimeout))
		a.controls[name] = append(a.controls[name], x.controlEnd)
	}
	switch m := m.(type) {
	case *quirev1.JobRequest:
		if m.Action == quirev1.JobRequest_ACTION_CANCEL {
			control(jobName{m.Topic, m.Queue, m.Id})
		}
	case *quirev1.ResetQueueRequest:
		control(jobName{topic: m.Topic, queue: m.Queue})
	case *quirev1.DeleteReaderRequest:
		control(jobName{topic: m.Topic, queue: m.Queue})
	}
	a.countSettles(m, 1)
	return x
}

// countSettles adds delta to the counts of the leases that m settles.
func (a *leaseAudit) countSettles(m wire.Message, delta int) {
	settle, _ := m.(*quirev1.SettleRequest)
	for _, receipt := range receiptsOf(m) {
		switch l := a.leases[receipt]; {
		case l == nil, settle.GetVerdict() == quirev1.SettleRequest_VERDICT_EXTEND:
		case settle.GetVerdict() == quirev1.SettleRequest_VERDICT_ACK:
			l.acks += delta
		default:
			l.others += delta
		}
	}
}

func receiptsOf(m wire.Message) []string {
	if m, ok := m.(interface{ GetReceipts() []string }); ok {
		return m.GetReceipts()
	}
	return nil
}

func (a *leaseAudit) onResponse(x exchange, response wire.Message) {
	receipts := receiptsOf(x.request)
	switch res := response.(type) {
	case *quirev1.Error:
		if noEffect(wire.StatusError(res)) {
			a.countSettles(x.request, -1)
		}
		if status.Code(res.Code) == status.StaleReceipt {
			a.onRefusal(receipts, false)
		}
		return
	case *quirev1.ClaimResponse:
		m := x.request.(*quirev1.ClaimRequest)
		for _, r := range res.Records {
			a.leases[r.Receipt] = &auditedLease{job: jobName{m.Topic, m.Queue, r.Id}, claimed: x.sent, until: x.sent.Add(leaseOf(m.LeaseMs))}
		}
	case *quirev1.SettleResponse:
		m := x.request.(*quirev1.SettleRequest)
		a.countSettles(m, -1)
		for i, receipt := range receipts {
			if slices.Contains(res.Refused, uint32(i)) {
				a.onRefusal(receipts[i:i+1], m.Verdict == quirev1.SettleRequest_VERDICT_ACK)
			} else if l := a.leases[receipt]; l != nil && m.Verdict == quirev1.SettleRequest_VERDICT_EXTEND {
				l.until = x.sent.Add(leaseOf(m.LeaseMs))
				continue
			}
			delete(a.leases, receipt)
		}
	}
	if x.controlEnd != nil {
		*x.controlEnd = time.Now()
	}
}

// onRefusal reports a violation unless one of the leases had a reason to end. An earlier ack is no reason to refuse another.
func (a *leaseAudit) onRefusal(receipts []string, isAck bool) {
	for _, receipt := range receipts {
		l := a.leases[receipt]
		if l == nil || l.others > 0 || l.acks > 0 && !isAck || time.Until(l.until) < clockTolerance || !a.w.protectsLeasesSince(l.claimed) {
			return
		}
		if l.erasable != nil && l.erasable() {
			return
		}
		controls := slices.Concat(a.controls[l.job], a.controls[jobName{topic: l.job.topic, queue: l.job.queue}])
		if slices.ContainsFunc(controls, func(end *time.Time) bool { return end.After(l.claimed) }) {
			return
		}
	}
	l := a.leases[receipts[0]]
	a.w.failf("lost-lease", "the receipt of job %v, claimed %v ago, is stale %v before its lease ends", l.job, time.Since(l.claimed), time.Until(l.until))
}

// riskLeases marks the time until end is called as one in which an unplanned fault may end leases.
func (w *world) riskLeases() (end func()) {
	lower := raise(&w.leaseRisks)
	return func() { lower(); w.leasesRisked = time.Now() }
}

// protectsLeasesSince reports whether the cluster has been free of unplanned faults and their aftermath since t. A cluster at the
// floor cannot recall sessions, and the operation "upgrade" stops nodes without regard to the others.
func (w *world) protectsLeasesSince(t time.Time) bool {
	if slices.Contains(w.operations, "upgrade") || w.sequel == "upgrade" && len(w.faults) > 0 {
		return false
	}
	return w.leaseRisks == 0 && t.After(w.leasesRisked.Add(recoveryTime))
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// tap returns a dialer whose connections are audited.
func (a *leaseAudit) tap(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &auditedConn{Conn: c, audit: a, out: frameSplitter{skip: len(wire.Preface)}, pending: map[uint64]exchange{}}, nil
	}
}

// auditedConn is the client's end of a native connection.
type auditedConn struct {
	net.Conn
	audit   *leaseAudit
	out, in frameSplitter
	pending map[uint64]exchange
}

var auditedRequests = []wire.Type{
	wire.TypeClaimRequest, wire.TypeSettleRequest, wire.TypeCommitRequest, wire.TypeJobRequest, wire.TypeResetQueueRequest, wire.TypeDeleteReaderRequest,
}

func (c *auditedConn) Write(p []byte) (int, error) {
	c.out.split(p, func(f wire.Frame) {
		if slices.Contains(auditedRequests, f.Type) {
			c.pending[f.ID] = c.audit.onRequest(c.decode(f))
		}
	})
	return c.Conn.Write(p)
}

func (c *auditedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.in.split(p[:n], func(f wire.Frame) {
		if x, ok := c.pending[f.ID]; ok {
			delete(c.pending, f.ID)
			c.audit.onResponse(x, c.decode(f))
		}
	})
	return n, err
}

func (c *auditedConn) decode(f wire.Frame) wire.Message {
	m := wire.New(f.Type)
	c.audit.w.must(m.UnmarshalVT(f.Message))
	return m
}

// frameSplitter finds the frames in one direction of a connection. Unlike wire.Reader, it does not block.
type frameSplitter struct {
	skip    int // the bytes that are left of the preface
	partial []byte
}

// split calls f for each frame that p completes.
func (s *frameSplitter) split(p []byte, f func(wire.Frame)) {
	n := min(s.skip, len(p))
	b, le := append(s.partial, p[n:]...), binary.LittleEndian
	for s.skip -= n; len(b) >= wire.HeaderSize && len(b) >= 4+int(le.Uint32(b)); b = b[4+le.Uint32(b):] {
		f(wire.Frame{Type: wire.Type(le.Uint16(b[4:])), ID: le.Uint64(b[8:]), Message: b[wire.HeaderSize:][:le.Uint32(b[16:])]})
	}
	if s.partial = b; len(b) == 0 {
		s.partial = nil
	}
}
