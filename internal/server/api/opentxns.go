package api

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/health"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/internal/state/kafkatxn"
	"github.com/quirelog/quire/status"
)

// The operations on the transactions of Kafka producers. A transaction has no permissions of its own: those on the topics that
// it writes to apply.
var (
	ListKafkaTransactions = &Operation{
		Permission: MayDescribe, Frame: wire.TypeKafkaTransactionsRequest,
		Route: "GET /v1/kafka-transactions", Summary: "List the unfinished transactions of Kafka producers",
	}
	DescribeKafkaTransaction = &Operation{
		Permission: MayDescribe, Frame: wire.TypeKafkaTransactionsRequest,
		Route: "GET /v1/kafka-transactions/{reference}", Summary: "Describe an unfinished Kafka transaction",
	}
	AbortKafkaTransaction = &Operation{
		Permission: MayManage, Audit: "abort kafka transaction", Frame: wire.TypeAbortKafkaTransactionRequest,
		Route: "POST /v1/kafka-transactions/{reference}/abort", Summary: "Abort an open Kafka transaction, and fence its producer",
	}
)

// A list of Kafka transactions ends at either limit.
const (
	maxListedKafkaTxns     = 100
	maxListedKafkaTxnBytes = 1 << 20
)

// KafkaTransactions returns the oldest unfinished transactions that match a request, as far as the client may see them.
func (a Admin) KafkaTransactions(ctx context.Context, m *quirev1.KafkaTransactionsRequest) (*quirev1.KafkaTransactionsResponse, error) {
	q, err := a.s.parseTxnQuery(ctx, m)
	if err != nil {
		return nil, err
	}
	res := &quirev1.KafkaTransactionsResponse{}
	var list []*quirev1.KafkaTransaction
	a.s.backend.Health.SyncCatalog(ctx)
	if q.topic == nil || a.s.backend.Health.HadKafkaTxns(q.topic.ID) || m.Group != "" {
		if list, err = a.s.backend.Health.UnfinishedKafkaTxns(ctx, q.topic); err != nil {
			return nil, err
		}
	}
	size := 0
	for _, t := range list {
		switch {
		case !q.admit(t):
		case len(res.Transactions) == maxListedKafkaTxns || size > maxListedKafkaTxnBytes:
			res.Omitted++
		default:
			res.Transactions, size = append(res.Transactions, t), size+t.SizeVT()
		}
	}
	if len(res.Transactions) > 0 {
		a.s.backend.Health.MeasureKafkaTxns(ctx, res.Transactions)
	} else if m.Reference != nil {
		return nil, errKafkaTxnEnded(*m.Reference)
	}
	if q.topic != nil {
		res.Topic = q.topic.Name.Short()
	}
	return res, nil
}

func errKafkaTxnEnded(reference string) error {
	return status.NewReason(status.ReasonObjectNotFound,
		"Kafka transaction %s not found: it may have ended; see `quire kafka-txn list`", reference)
}

// txnQuery is an authorized KafkaTransactionsRequest.
type txnQuery struct {
	*quirev1.KafkaTransactionsRequest
	s *Session
	// topic is nil if the request names none.
	topic *catalog.Topic
}

func (s *Session) parseTxnQuery(ctx context.Context, m *quirev1.KafkaTransactionsRequest) (q txnQuery, err error) {
	q = txnQuery{KafkaTransactionsRequest: m, s: s}
	if m.Reference != nil {
		if _, err := health.ParseKafkaTxnReference(*m.Reference); err != nil {
			return q, err
		}
	}
	switch {
	case m.Topic == "" && m.Group != "":
		return q, invalid("listing the transactions of a Kafka group needs one of its topics")
	case m.Topic == "" && s.login.Scope != nil:
		return q, s.RefuseReadToken("")
	case m.Topic == "":
		return q, nil
	case m.Group != "":
		err = s.authorizeGroupView(ctx, m.Topic, m.Group)
	default:
		err = s.Authorize(ListKafkaTransactions.Permission, m.Topic)
	}
	if err == nil {
		q.topic, err = s.metadata(ctx, s.who.Resolve(m.Topic))
	}
	return q, err
}

// authorizeGroupView returns nil if the client may inspect a Kafka group of a topic's tenant.
func (s *Session) authorizeGroupView(ctx context.Context, topic, name string) error {
	needs := s.viewPermission(topic)
	if err := s.Authorize(needs, topic); err != nil {
		return err
	}
	group, err := s.Kafka().Group(name)
	if err != nil {
		return err
	}
	return group.authorize(ctx, needs)
}

// admit reports whether a transaction belongs in the response, and removes the parts that the client may not see.
//
// Every reader of a topic learns that a transaction delays it. The transactional ID and the identity reveal the applications
// of the topic's owner, so they need the same permission as its groups and queues, or manage.
func (q *txnQuery) admit(t *quirev1.KafkaTransaction) bool {
	s := q.s
	inTopic := func(p *quirev1.KafkaTransactionPartition) bool {
		return q.topic != nil && p.Topic == q.topic.Name.Short()
	}
	inGroup := q.Group != "" && t.Tenant == q.topic.Name.Tenant && slices.Contains(t.Groups, q.Group)
	if q.Reference != nil && t.Reference != *q.Reference || q.topic != nil && !inGroup && !slices.ContainsFunc(t.Partitions, inTopic) {
		return false
	}
	if !s.seesWholeTxn(t) {
		all := len(t.Partitions) + len(t.Groups)
		t.Groups = slices.DeleteFunc(t.Groups, func(g string) bool { return !inGroup || g != q.Group })
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p *quirev1.KafkaTransactionPartition) bool {
			return !inTopic(p) && (s.login.Scope != nil || !s.who.CanSee(qualified(p.Topic)))
		})
		if t.Hidden = uint32(all - len(t.Partitions) - len(t.Groups)); int(t.Hidden) == all {
			return false
		}
		if !inGroup && !slices.ContainsFunc(t.Partitions, func(p *quirev1.KafkaTransactionPartition) bool {
			return s.mayViewListed(p.Topic) || s.allows(MayManage, qualified(p.Topic))
		}) {
			t.TransactionalId, t.Identity, t.Tenant = "", "", ""
		}
	}
	return q.TransactionalId == "" || t.TransactionalId == q.TransactionalId
}

// seesWholeTxn reports whether the client is a monitor, the transaction's own identity, or manages all topics of its tenant.
func (s *Session) seesWholeTxn(t *quirev1.KafkaTransaction) bool {
	return s.login.Scope == nil &&
		(s.hasRole(MayMonitor) || t.Tenant == s.who.Tenant && (t.Identity == s.who.Name || s.who.AllowsWholeTenant(acl.Manage)))
}

// mayAbortTxn reports whether the client manages all topics that a transaction writes to, or its whole tenant if there are none.
func (s *Session) mayAbortTxn(t *quirev1.KafkaTransaction) bool {
	if len(t.Partitions) == 0 {
		return s.who.Admin || t.Tenant == s.who.Tenant && s.who.AllowsWholeTenant(acl.Manage)
	}
	return !slices.ContainsFunc(t.Partitions, func(p *quirev1.KafkaTransactionPartition) bool { return !s.allows(MayManage, qualified(p.Topic)) })
}

// AbortKafkaTransaction aborts the transaction with a reference, and never a later one of the same producer. A dry run is
// audited only if it is denied.
func (a Admin) AbortKafkaTransaction(ctx context.Context, m *quirev1.AbortKafkaTransactionRequest) (*quirev1.AbortKafkaTransactionResponse, error) {
	txn, err := health.ParseKafkaTxnReference(m.Reference)
	if err != nil {
		return nil, err
	}
	about := m.Reference
	t, err := a.s.findTxnToAbort(ctx, m.Reference)
	if err == nil {
		about += " " + t.TransactionalId
		txn.Name = kafkatxn.Name{Tenant: t.Tenant, Identity: t.Identity, ID: t.TransactionalId}
		a.s.backend.Health.MeasureKafkaTxns(ctx, []*quirev1.KafkaTransaction{t})
		if !m.DryRun {
			err = a.s.abortTxn(ctx, txn, m.Reference)
		}
	}
	if !m.DryRun || status.CodeOf(err) == status.NotPermitted {
		err = a.s.login.Audit(AbortKafkaTransaction.Audit, about, err)
	}
	if err != nil {
		return nil, err
	}
	return &quirev1.AbortKafkaTransactionResponse{Transaction: t, Aborted: !m.DryRun}, nil
}

// abortTxnAsOperator is AbortKafkaTransaction for the Kafka port. A transaction that has ended is condition_failed.
func (s *Session) abortTxnAsOperator(ctx context.Context, t kafkatxn.Txn) error {
	_, err := s.Admin().AbortKafkaTransaction(ctx, &quirev1.AbortKafkaTransactionRequest{Reference: health.KafkaTxnReference(t)})
	if status.ReasonOf(err) == status.ReasonObjectNotFound {
		return status.New(status.ConditionFailed, "producer %d has ended its transaction in the meantime", t.Producer)
	}
	return err
}

// findTxnToAbort returns a transaction if the client may abort it, and it is not committing.
func (s *Session) findTxnToAbort(ctx context.Context, reference string) (*quirev1.KafkaTransaction, error) {
	denied := status.New(status.NotPermitted, "%s needs the permission manage on every topic of Kafka transaction %s", s.who.Name, reference)
	if s.login.Scope != nil || !s.who.AllowsSome(acl.Manage) {
		return nil, denied
	}
	s.backend.Health.SyncCatalog(ctx)
	list, err := s.backend.Health.UnfinishedKafkaTxns(ctx, nil)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list, func(t *quirev1.KafkaTransaction) bool { return t.Reference == reference })
	if i < 0 {
		return nil, errKafkaTxnEnded(reference)
	}
	t, all := list[i], txnQuery{KafkaTransactionsRequest: &quirev1.KafkaTransactionsRequest{}, s: s}
	switch allowed := s.mayAbortTxn(t); { // before admit removes the hidden partitions
	case !all.admit(t):
		return nil, errKafkaTxnEnded(reference)
	case !allowed:
		return nil, denied
	case t.State == diagnosis.TxnCommitting:
		return nil, errKafkaTxnCommitted(reference)
	}
	return t, nil
}

func (s *Session) abortTxn(ctx context.Context, t kafkatxn.Txn, reference string) error {
	switch outcome, err := s.backend.KafkaTxns.Abort(ctx, t); {
	case err != nil, outcome == kafkatxn.Abort:
		return err
	case outcome == kafkatxn.Commit:
		return errKafkaTxnCommitted(reference)
	}
	return errKafkaTxnEnded(reference)
}

func errKafkaTxnCommitted(reference string) error {
	return status.New(status.ConditionFailed, "Kafka transaction %s cannot be aborted, because its producer has committed it", reference)
}

// KafkaTransactions implements diagnosis.TxnSource.
func (f topicFacts) KafkaTransactions(ctx context.Context, group string) (*quirev1.KafkaTransactionsResponse, error) {
	return f.s.Admin().KafkaTransactions(ctx, &quirev1.KafkaTransactionsRequest{Topic: f.topic, Group: group})
}
