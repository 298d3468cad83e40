package coordinator

import (
	"cmp"
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/kafkagroups"
	"github.com/quirelog/quire/internal/broker/coordinator/queues"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/coordinator/txn"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// Begin is the non-blocking fast path of Handle. It accepts acks, and claims of a single prefetched record, for
// an unsharded queue that this broker coordinates. For any other request it returns nil without effect, and the
// caller must use Handle.
func (c *Coordinator) Begin(m wire.Message) *wire.PendingResponse {
	s, _ := targetOf(m)
	if !queues.IsRoutable(m) || c.dir.Opened(0) == nil || c.locate(c.env.Ctx, &s) != nil || s.Store.LeaderEpoch(s.Key) == 0 {
		return nil
	}
	return c.queues.Begin(&s, m)
}

// targetOf returns the group or queue that m addresses. ok is false if it addresses neither.
func targetOf(m wire.Message) (s session.Target, ok bool) {
	switch m := m.(type) {
	case *peerpb.KafkaGroupRequest:
		s = session.KafkaTarget(m.Tenant, m.Group)
		s.Creates = kafkagroups.Creates(m)
		return s, true
	case *quirev1.ReaderHistoryRequest:
		if name, err := catalog.ParseName(m.Topic); m.Kafka {
			return session.KafkaTarget(name.Tenant, m.Group), err == nil
		}
	case *peerpb.MoveReaderRequest:
		if m.KafkaGroup != "" {
			return session.KafkaTarget(m.Tenant, m.KafkaGroup), true
		}
	}
	topic, _ := m.(interface{ GetTopic() string })
	group, _ := m.(interface{ GetGroup() string })
	queue, _ := m.(interface{ GetQueue() string })
	if commit, ok := m.(*quirev1.CommitRequest); ok && commit.Member != nil {
		group, queue = commit.Member, nil
	}
	switch {
	case topic == nil:
		return s, false
	case group != nil && (queue == nil || group.GetGroup() != ""):
		s.Kind, s.Name = directory.Group, group.GetGroup()
	case queue != nil:
		s.Kind, s.Name = directory.Queue, queue.GetQueue()
	default:
		return s, false
	}
	s.Topic, s.Creates = topic.GetTopic(), wire.TraitsOf(m).Creates
	switch m := m.(type) {
	case *quirev1.SyncGroupRequest:
		s.Start = logreader.StartOf(m.Start)
	case *quirev1.ResetGroupRequest:
		s.Start = logreader.StartOf(m.Start)
	}
	return s, true
}

// locate validates the name of the requested group or queue, and fills in the store and the key under which its
// state is kept.
func (c *Coordinator) locate(ctx context.Context, s *session.Target) (err error) {
	if err := queuesettings.CheckName(s.Name); err != nil {
		return err
	}
	if s.Kind != directory.KafkaGroup { // whose key depends on no topic
		id, err := c.b.TopicID(s.Topic)
		if err != nil {
			return err
		}
		s.Key = append(directory.PrefixOf(s.Kind, id), s.Name...)
	}
	if s.StoreNumber = s.Part.Number; !s.Part.IsSharded() {
		s.StoreNumber, s.Hinted = c.dir.Hint(s.Key)
	}
	s.Store, err = c.dir.Store(ctx, s.StoreNumber)
	return err
}

var errNoCoordinator = status.New(status.Unavailable, "the group or queue has no coordinator: too few replicas are reachable")

// Handle serves the request m of type t, locally or by forwarding it to the coordinator. While no coordinator
// is available, it retries for up to coord.Timeout. A degraded broker gives up sooner.
func (c *Coordinator) Handle(ctx context.Context, t wire.Type, m wire.Message) (wire.Message, error) {
	if l, ok := m.(*quirev1.ListReadersRequest); ok {
		return c.list(ctx, l)
	}
	if end, ok := m.(*quirev1.EndClaimsRequest); ok {
		return &quirev1.EndClaimsResponse{}, c.endClaims(ctx, end)
	}
	if number, ok := txn.StoreOf(m); ok {
		return c.relays.Handle(ctx, number, t, m)
	}
	s, ok := targetOf(m)
	if !ok {
		return nil, coord.ErrUnexpectedRequest
	}
	if err := c.prepare(ctx, &s, m); err != nil {
		return nil, err
	}
	if preview, ok := m.(*quirev1.PreviewResetRequest); ok && s.Missing {
		return c.previewCreation(ctx, &s, preview.Start)
	}
	traits := wire.TraitsOf(m)
	if traits.LongPoll {
		end, err := c.waits.begin(&s)
		if err != nil {
			return nil, err
		}
		defer end()
	}
	bounded, cancel := c.b.CancelIfDegraded(ctx)
	defer cancel()
	shortened := c.b.Degraded() && shortenWait(m, membership.DegradedWait)
	answer, interrupted, err := c.sendWithRetries(bounded, &s, t, m)
	if claimed, ok := answer.(*quirev1.ClaimResponse); ok && shortened && err == nil && !queues.ClaimIsDone(claimed) {
		claimed.ClaimAgain = true
	}
	if status.CodeOf(err) == status.Canceled && ctx.Err() == nil && bounded.Err() != nil {
		interrupted, err = true, timeoutError(m, err, cmp.Or(c.b.CheckInService(), errDegraded))
	}
	if interrupted && traits.Mutates && status.CodeOf(err) == status.Unavailable {
		err = status.New(status.Unknown, "an attempt got no response and may have been applied: %w", err)
	}
	return answer, err
}

var errDegraded error = status.New(status.Unavailable,
	"the coordinator of the group or queue did not respond, and this node has no contact with a majority of the cluster")

// shortenWait limits the waiting time of a long poll, and reports whether it was longer.
func shortenWait(m wire.Message, limit time.Duration) (shortened bool) {
	wait := new(uint32)
	switch m := m.(type) {
	case *quirev1.ClaimRequest:
		wait = &m.WaitMs
	case *quirev1.SyncGroupRequest:
		wait = &m.WaitMs
	}
	asked := *wait
	*wait = min(asked, uint32(limit.Milliseconds()))
	return *wait < asked
}

// sendWithRetries passes a request to its coordinator, and retries while there is none. interrupted reports whether an
// attempt was canceled, for example because the coordinator did not respond in time.
func (c *Coordinator) sendWithRetries(
	ctx context.Context, s *session.Target, t wire.Type, m wire.Message,
) (_ wire.Message, interrupted bool, _ error) {
	claim, waits := m.(*quirev1.ClaimRequest)
	until := time.Now()
	var clock queues.WaitClock
	if waits {
		clock = queues.StartWaitClock(claim)
		until = until.Add(time.Duration(claim.WaitMs) * time.Millisecond)
	}
	wait := c.queues.BeginWait(ctx, claim)
	defer wait.Close()
	for since, first := time.Now(), true; ; first = false {
		if wait.Ended() {
			return &quirev1.ClaimResponse{Ended: true}, interrupted, nil
		}
		if err := c.locate(ctx, s); err != nil {
			return nil, interrupted, err
		}
		var answer wire.Message
		var err error
		if waits {
			// Round up, or the last fraction of a millisecond would be spent in a busy loop.
			claim.WaitMs = uint32((min(max(time.Until(until), 0), coord.MaxLongPoll) + time.Millisecond - 1).Milliseconds())
			claim.WaitedMs = clock.WaitedMs()
		}
		var via *queues.Route
		if queues.IsRoutable(m) {
			via = c.queues.RouteOf(s.Key)
		}
		if first && via == nil && c.needsLookup(s) {
			c.reroute(ctx, s)
			continue
		}
		if via != nil {
			answer, err = via.Serve(ctx, m)
		} else {
			answer, err = c.sessions.Send(ctx, s, t, m)
		}
		interrupted = interrupted || status.CodeOf(err) == status.Canceled
		if r, ok := answer.(*quirev1.ClaimResponse); ok && err == nil && !queues.ClaimIsDone(r) && time.Until(until) > 0 {
			since = time.Now() // the coordinator is alive but has no records yet
			continue
		}
		switch {
		case err == nil:
			if r, ok := answer.(*quirev1.ResetQueueResponse); ok && r.Effect != nil {
				r.Effect.Created = s.Missing
			}
			return answer, interrupted, nil
		case s.Creates && status.CodeOf(err) == status.ReaderNotFound:
			// This request should create the missing group or queue, but it received the "not found" error of a
			// concurrent request that was already loading it. Retry.
		case ctx.Err() != nil:
			return nil, interrupted, coord.Canceled(ctx)
		case status.CodeOf(err) != status.Unavailable && status.CodeOf(err) != status.Canceled:
			return nil, interrupted, err
		case time.Since(since) > coord.Timeout:
			return nil, interrupted, timeoutError(m, err, errNoCoordinator)
		default:
			r := c.reroute(ctx, s)
			if number, _ := c.dir.Hint(s.Key); queues.IsRoutable(m) && r != via || number != s.StoreNumber {
				continue
			}
		}
		if err := c.env.Await(ctx, nil, coord.PollInterval); err != nil {
			return nil, interrupted, err
		}
	}
}

// HandleForwarded serves a request that another broker has forwarded.
func (c *Coordinator) HandleForwarded(ctx context.Context, part rq.Part, m wire.Message) (wire.Message, error) {
	if number, ok := txn.StoreOf(m); ok {
		return c.relays.Serve(ctx, number, m)
	}
	s, ok := targetOf(m)
	if !ok || !part.Valid() || part.IsSharded() && s.Kind != directory.Queue {
		return nil, coord.ErrUnexpectedRequest
	}
	s.Part, s.Creates = part, s.Creates && !part.IsSharded()
	if err := c.locate(ctx, &s); err != nil {
		return nil, err
	}
	if s.Creates { // a broker of an earlier release forwards requests without validating them
		if err := c.validate(ctx, m); err != nil {
			return nil, err
		}
	}
	return c.sessions.Serve(ctx, &s, m)
}

// needsLookup reports whether a located request would go to the directory's leader only for lack of a hint. Unless
// this broker is that leader, the group or queue is looked up first, because a lookup can do without the directory.
func (c *Coordinator) needsLookup(s *session.Target) bool {
	return !s.Hinted && s.Store.LeaderEpoch(s.Key) == 0 && c.b.NodeCount() > 1
}

// reroute looks up which state store holds a group or queue. It returns the route to the shards of a sharded queue.
func (c *Coordinator) reroute(ctx context.Context, s *session.Target) *queues.Route {
	if s.Kind == directory.Queue {
		return c.queues.Reroute(ctx, s)
	}
	_, _ = c.dir.Refresh(ctx, s.Key, s.StoreNumber) // after a failure, the request follows the old hint
	return nil
}
