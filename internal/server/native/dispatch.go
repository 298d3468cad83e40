package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// pageReservation is the number of bytes of response memory that are reserved before a page of keys or dead
// letters is read.
const pageReservation = 4 << 20

// dispatch serves a request. Before it reads any records, it waits for room in the memory budget for responses.
// It returns the response and the number of bytes reserved for it; if that is 0, the caller must reserve them.
func (c *conn) dispatch(ctx context.Context, t wire.Type, m wire.Message) (answer wire.Message, held int64, err error) {
	s := c.session
	switch {
	case wire.Lookup(t).Paged:
		if s, err = s.Admit(ctx, api.Read); err == nil {
			held, err = c.reserveResponse(ctx, pageReservation)
		}
	case t == wire.TypeSyncGroupRequest:
		c.members.noteHeartbeat(m.(*quirev1.SyncGroupRequest).Topic)
	case t == wire.TypeClaimRequest:
		answer, held, err = c.claim(ctx, m.(*quirev1.ClaimRequest))
	}
	if err == nil && answer == nil {
		answer, err = dispatch(ctx, s, t, m)
	}
	if err != nil || held == 0 {
		c.responses.release(held)
		return answer, 0, err
	}
	size := min(int64(answer.SizeVT()), held)
	c.responses.release(held - size)
	return answer, size, nil
}

// claim serves a claim and returns the bytes reserved for its response. A small response reserves none in advance, so
// claim first waits until the budget is no longer exhausted.
func (c *conn) claim(ctx context.Context, m *quirev1.ClaimRequest) (wire.Message, int64, error) {
	turn, err := c.reserveResponse(ctx, 1)
	if err != nil {
		return nil, 0, err
	}
	c.responses.release(turn)
	res, reserved, err := c.session.Queues().Claim(ctx, m, responseMemory{c})
	return res, int64(reserved), err
}

// dispatch serves a request that has one response and may block.
func dispatch(ctx context.Context, s *api.Session, t wire.Type, m wire.Message) (wire.Message, error) {
	switch m := m.(type) {
	case *quirev1.OpenProducerRequest:
		id, session, err := s.Log().OpenProducer(m.Topic, m.Name)
		return &quirev1.OpenProducerResponse{Producer: id[:], Session: session}, err
	case *quirev1.CloseProducerRequest:
		return closeProducer(s.Log(), m)
	case *quirev1.ScanKeysRequest:
		page, err := s.Keys().Scan(ctx, api.KeyScan{Topic: m.Topic, Prefix: m.Prefix, After: m.After, Limit: bounded(m.Limit), Sums: m.Sum})
		return keyPage(&page), err
	case *quirev1.ReadBackwardRequest, *quirev1.GetRecordRequest, *quirev1.HistogramRequest, *quirev1.TrimTopicRequest:
		return dispatchRecords(ctx, s, m)
	case *quirev1.SettleRequest:
		return s.Queues().Settle(ctx, m)
	case *quirev1.DescribeQueueRequest:
		return s.Queues().Describe(ctx, m)
	case *quirev1.ListDeadLettersRequest:
		return s.Queues().DeadLetters(ctx, m)
	case *quirev1.SettleDeadLettersRequest:
		return s.Queues().SettleDeadLetters(ctx, m)
	case *quirev1.SyncGroupRequest:
		return s.Groups().Sync(ctx, m)
	case *quirev1.DescribeGroupRequest:
		return s.Groups().Describe(ctx, m)
	case *quirev1.ListReadersRequest:
		if m.Queues {
			return s.Queues().List(ctx, m.Topic, m.After)
		}
		return s.Groups().List(ctx, m.Topic, m.After)
	}
	return dispatchReaders(ctx, s, t, m)
}

// dispatchAdmin serves an administrative request. Only operations with a result need a case.
func dispatchAdmin(ctx context.Context, s *api.Session, t wire.Type, m wire.Message) (wire.Message, error) {
	admin := s.Admin()
	switch m := m.(type) {
	case *quirev1.CreateTopicRequest:
		return createTopic(ctx, admin, m)
	case *quirev1.ListTopicsRequest:
		return listTopics(ctx, admin, m)
	case *quirev1.DescribeTopicRequest:
		d, err := admin.DescribeTopic(ctx, m.Name)
		return description(&d), err
	case *quirev1.AlterTopicRequest:
		t, err := admin.AlterTopic(ctx, m.Name, m.GetSettings().GetValues())
		return &quirev1.AlterTopicResponse{Topic: topicInfo(&t)}, err
	case *quirev1.AlterQueueRequest:
		return s.Queues().Alter(ctx, m)
	case *quirev1.ResetGroupRequest:
		return s.Groups().Reset(ctx, m)
	case *quirev1.ClusterStatusRequest:
		if m.LivenessOnly {
			return s.Liveness(ctx), nil
		}
		cluster, err := admin.ClusterStatus(ctx)
		return clusterStatus(&cluster), err
	case *quirev1.ListClientsRequest:
		return admin.ListClients(ctx, m)
	case *quirev1.CloseClientRequest:
		return &quirev1.CloseClientResponse{}, admin.CloseClient(ctx, m)
	case *quirev1.WhoamiRequest:
		return s.Whoami(m.Topics)
	case *quirev1.AccessRequest:
		return admin.Access(ctx, m)
	case *quirev1.BackupCatalogRequest:
		return admin.BackupCatalog(ctx, m)
	case *quirev1.BackupRecordsRequest:
		return admin.BackupRecords(ctx, m)
	case *quirev1.CheckBucketRequest:
		return admin.CheckBucket(ctx, m)
	case *quirev1.AdoptBucketRequest:
		return admin.AdoptBucket(ctx, m)
	case *quirev1.EraseRequest:
		return admin.Erase(ctx, m)
	}
	op, command, err := api.DecodeCommand(t, m)
	if err != nil {
		return nil, err
	}
	return wire.New(t + 1), admin.Run(ctx, op, command)
}
