package httpfront

import (
	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

func kafkaTransactionRoutes() map[*api.Operation]route {
	return map[*api.Operation]route{
		api.ListKafkaTransactions: {
			serve: (*request).listKafkaTransactions, responseBodies: []any{view.KafkaTransactions{}},
			query: []param{
				{name: "topic", description: "return only the transactions that write to this topic"},
				{name: "kafka-group", description: "with a topic, also return those that commit offsets of this Kafka group"},
				{name: "transactional-id", description: "return only the transactions with this transactional ID"},
			},
		},
		api.DescribeKafkaTransaction: {serve: (*request).describeKafkaTransaction, responseBodies: []any{view.KafkaTransaction{}}},
		api.AbortKafkaTransaction: {
			serve: (*request).abortKafkaTransaction, responseBodies: []any{view.KafkaAbort{}},
			query: []param{{name: "dry-run", description: "change nothing, and return the transaction if it could be aborted"}},
		},
	}
}

func (q *request) listKafkaTransactions() error {
	res, err := q.session.Admin().KafkaTransactions(q.Context(), &quirev1.KafkaTransactionsRequest{
		Topic: q.query.Get("topic"), Group: q.query.Get("kafka-group"), TransactionalId: q.query.Get("transactional-id"),
	})
	if err != nil {
		return err
	}
	return q.writeJSON(view.KafkaTransactionsOf(res))
}

func (q *request) describeKafkaTransaction() error {
	res, err := q.session.Admin().KafkaTransactions(q.Context(), &quirev1.KafkaTransactionsRequest{Reference: new(q.pathValue("reference"))})
	if err != nil {
		return err
	}
	return q.writeJSON(view.KafkaTransactionOf(res.Transactions[0]))
}

func (q *request) abortKafkaTransaction() error {
	dryRun, err := q.flag("dry-run")
	if err != nil {
		return err
	}
	res, err := q.session.Admin().AbortKafkaTransaction(q.Context(), &quirev1.AbortKafkaTransactionRequest{Reference: q.pathValue("reference"), DryRun: dryRun})
	if err != nil {
		return err
	}
	return q.writeJSON(view.KafkaAbortOf(res))
}
