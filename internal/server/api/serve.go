package api

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// maxListedTopics is the default and maximum number of topics in a list response.
const maxListedTopics = 1000

// Serve performs a request of the native protocol that has one response. It may modify the request. Requests on records and
// keys, claims and requests with a payload are not included: they have only their typed methods.
func (s *Session) Serve(ctx context.Context, req wire.Message) (wire.Message, error) {
	// These requests are not administrative, so they have no row in Operations.
	switch m := req.(type) {
	case *quirev1.SettleRequest:
		return s.Queues().Settle(ctx, m)
	case *quirev1.EndClaimsRequest:
		return s.Queues().EndClaims(ctx, m)
	case *quirev1.DescribeQueueRequest:
		return s.Queues().Describe(ctx, m)
	case *quirev1.PeekQueueRequest:
		return s.Queues().Peek(ctx, m)
	case *quirev1.ListDeadLettersRequest:
		return s.Queues().DeadLetters(ctx, m)
	case *quirev1.SettleDeadLettersRequest:
		return s.Queues().SettleDeadLetters(ctx, m)
	case *quirev1.CountDeadReasonsRequest:
		return s.Queues().CountDeadReasons(ctx, m)
	case *quirev1.SettleDeadByReasonRequest:
		return s.Queues().SettleDeadByReason(ctx, m)
	case *quirev1.JobRequest:
		return s.Queues().Job(ctx, m)
	case *quirev1.SyncGroupRequest:
		return s.Groups().Sync(ctx, m)
	case *quirev1.DescribeGroupRequest:
		return s.Groups().Describe(ctx, m)
	case *quirev1.ResetKafkaGroupRequest:
		return s.Groups().ResetKafka(ctx, m)
	case *quirev1.ReaderHistoryRequest:
		return s.ReaderHistory(ctx, m)
	case *quirev1.ListReadersRequest:
		if m.Queues {
			return s.Queues().List(ctx, m.Topic, m.After)
		}
		return s.Groups().List(ctx, m.Topic, m.After)
	case *quirev1.ListReaderLagRequest:
		return s.Admin().ListReaderLag(ctx, m)
	case *quirev1.WhoamiRequest:
		return s.Whoami(m.Topics)
	}
	return s.Admin().serve(ctx, req)
}

// serve performs an administrative request. Only an operation without a handler needs a case.
func (a Admin) serve(ctx context.Context, req wire.Message) (wire.Message, error) {
	switch m := req.(type) {
	case *quirev1.CreateTopicRequest:
		return a.serveCreateTopic(ctx, m)
	case *quirev1.ListTopicsRequest:
		return a.serveListTopics(ctx, m)
	case *quirev1.DescribeTopicRequest:
		d, err := a.DescribeTopic(ctx, m.Name)
		return DescriptionMessage(&d), err
	case *quirev1.TrimTopicRequest:
		res, err := a.TrimTopic(ctx, m.Topic, StartOf(m.Before), m.DryRun)
		return &quirev1.TrimTopicResponse{Before: res.Before, Records: res.Records, Bytes: res.Bytes, UnconfirmedNodes: res.Unconfirmed}, err
	case *quirev1.ClusterStatusRequest:
		if m.LivenessOnly {
			return a.s.Liveness(ctx), nil
		}
		cluster, err := a.ClusterStatus(ctx)
		return ClusterMessage(&cluster), err
	case *quirev1.ListClientsRequest:
		return a.ListClients(ctx, m)
	case *quirev1.KafkaTransactionsRequest:
		return a.KafkaTransactions(ctx, m)
	case *quirev1.AbortKafkaTransactionRequest:
		return a.AbortKafkaTransaction(ctx, m)
	case *quirev1.AccessRequest:
		return a.Access(ctx, m)
	case *quirev1.BackupCatalogRequest:
		return a.BackupCatalog(ctx, m)
	case *quirev1.AdoptBucketRequest:
		return a.AdoptBucket(ctx, m)
	}
	op, err := OperationOf(req)
	if err != nil {
		return nil, err
	}
	return op.Do(ctx, a.s, req)
}

func (a Admin) serveCreateTopic(ctx context.Context, m *quirev1.CreateTopicRequest) (*quirev1.CreateTopicResponse, error) {
	typ, err := ParseTopicType(m.Type)
	if err != nil {
		return nil, err
	}
	var t TopicInfo
	if settings := m.GetSettings().GetValues(); m.Restored {
		t, err = a.CreateRestoredTopic(ctx, m.Name, typ, settings, catalog.PartitionStarts{Positions: m.Layout.GetHashes(), Offsets: m.Layout.GetOffsets()})
	} else {
		t, err = a.CreateTopic(ctx, m.Name, typ, settings)
	}
	return &quirev1.CreateTopicResponse{Topic: TopicMessage(&t)}, err
}

func (a Admin) serveListTopics(ctx context.Context, m *quirev1.ListTopicsRequest) (*quirev1.ListTopicsResponse, error) {
	limit := maxListedTopics
	if m.Limit > 0 {
		limit = int(min(m.Limit, maxListedTopics))
	}
	topics, more, err := a.ListTopics(ctx, m.Internal, m.After, limit)
	answer := &quirev1.ListTopicsResponse{Topics: make([]*quirev1.Topic, len(topics)), More: more}
	for i := range topics {
		if m.SharedSettings && i > 0 && topics[i].Settings == topics[i-1].Settings { // omit repeated settings, the common case
			answer.Topics[i] = topicWith(&topics[i], nil)
		} else {
			answer.Topics[i] = TopicMessage(&topics[i])
		}
	}
	return answer, err
}
