package cli_test

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/server/daemon"
)

func TestOperatorFollowsWhyToAbortKafkaTransaction(t *testing.T) {
	const id = "--yes `quire topic delete orders` \x1b[2J\n\u202e"
	at := brokerWithKafka(t, daemon.KafkaConfig{Listen: "127.0.0.1:0"})
	o := &onCall{t: t, addr: at.Native.String()}
	want := func(line, pattern string) []string {
		t.Helper()
		out := o.quire(line)
		match := regexp.MustCompile(pattern).FindStringSubmatch(out)
		if match == nil || strings.ContainsAny(out, "\x1b\u202e") {
			t.Fatalf("quire %s printed %q, want %s", line, out, pattern)
		}
		return match
	}
	o.quire("topic create orders --partitions 1")
	want("kafka-txn list --json", "^$")
	p, err := kgo.NewClient(kgo.SeedBrokers(at.Kafka.String()), kgo.TransactionalID(id), kgo.TransactionTimeout(time.Hour))
	o.must(nil, err)
	defer p.Close()
	o.must(nil, p.BeginTransaction())
	o.must(nil, p.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("undecided")}).FirstErr())
	o.quire("produce orders --value native")

	reference := want("kafka-txn list orders", `^REFERENCE.*\n(\S+) +open +\S+ +1h0m0s +2 +orders .*--yes.*\n$`)[1]
	want("kafka-txn describe "+reference, `\norders +0 +0 +2\n`)
	suggested := want("why orders", "^kafka_transaction: [^`]*`quire ([^`]*)`[^`]*$")[1]
	want(suggested, `would abort: .*holds back 2 records.*\n.*fences its producer.*Flink`)
	var got view.KafkaTransaction
	o.must(nil, json.Unmarshal([]byte(o.quire("kafka-txn describe --json "+reference)), &got))
	if got.TransactionalID != id || got.HeldRecords != 2 || got.State != "open" {
		t.Errorf("after the dry run: %+v", got)
	}
	want(strings.Replace(suggested, "--dry-run", "", 1), `^aborted .*\n.*fences its producer.*Flink`)
	want("consume orders --format value", `^native\n`)
	want("kafka-txn list --json", "^$")
}
