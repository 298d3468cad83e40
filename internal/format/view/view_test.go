package view

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

var update = flag.Bool("update", false, "rewrite the golden file")

// filled sets every field of m: a number to its field number, a text to its field name, and a list to one element. A view
// that copies the wrong field therefore differs from the golden file.
func filled[M proto.Message](m M) M {
	fill(m.ProtoReflect())
	return m
}

func fill(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case f.IsMap():
			m.Mutable(f).Map().Set(protoreflect.ValueOfString("local-age").MapKey(), valueOf(f.MapValue(), m.Mutable(f).Map().NewValue()))
		case f.IsList():
			list := m.Mutable(f).List()
			list.Append(valueOf(f, list.NewElement()))
		default:
			m.Set(f, valueOf(f, m.NewField(f)))
		}
	}
}

func valueOf(f protoreflect.FieldDescriptor, zero protoreflect.Value) protoreflect.Value {
	n := f.Number()
	switch v := zero.Interface().(type) {
	case protoreflect.Message:
		fill(v)
	case string:
		return protoreflect.ValueOf(string(f.Name()))
	case []byte:
		return protoreflect.ValueOf([]byte(f.Name()))
	case bool:
		return protoreflect.ValueOf(true)
	case uint32:
		return protoreflect.ValueOf(uint32(n))
	case uint64:
		return protoreflect.ValueOf(uint64(n))
	case int64:
		return protoreflect.ValueOf(int64(n) * 1e6)
	case float64:
		return protoreflect.ValueOf(float64(n) + 0.5)
	}
	return zero
}

func orEmpty[M proto.Message](full bool, m M) M {
	if full {
		return filled(m)
	}
	return m
}

func TestViewsMatchGoldenFile(t *testing.T) {
	var got []byte
	synctest.Test(t, func(t *testing.T) { // ages are relative to the fixed start of virtual time
		for _, full := range []bool{false, true} {
			cluster := ClusterOf(orEmpty(full, &quirev1.ClusterStatusResponse{}))
			queue := QueueOf(orEmpty(full, &quirev1.DescribeQueueResponse{}))
			group := GroupOf(orEmpty(full, &quirev1.DescribeGroupResponse{}))
			readers := ReadersOf(&quirev1.ListReaderLagResponse{Readers: []*quirev1.ReaderLag{orEmpty(full, &quirev1.ReaderLag{})}})
			cliQueue, err := queue.ForCLI()
			if err != nil {
				t.Fatal(err)
			}
			for _, v := range []any{
				TopicDescriptionOf(orEmpty(full, &quirev1.DescribeTopicResponse{})),
				cluster, cluster.StatusLines(), nodeOf(orEmpty(full, &quirev1.Node{})).ForCLI(),
				queue, cliQueue, group, group.ForCLI(), readers[0], readers[0].ForCLI(),
				QueueSettingsOf(orEmpty(full, &quirev1.AlterQueueResponse{})),
				ResetEffectOf(orEmpty(full, &quirev1.ResetQueueResponse{})),
				ErasureOf(orEmpty(full, &quirev1.EraseResponse{})),
				WhoamiOf(orEmpty(full, &quirev1.WhoamiResponse{})),
				AccessPlanOf(orEmpty(full, &quirev1.AccessFileResponse{}), full),
				ClientLines(orEmpty(full, &quirev1.ListClientsResponse{})),
				KafkaTransactionsOf(orEmpty(full, &quirev1.KafkaTransactionsResponse{})),
			} {
				text, err := json.Marshal(v)
				if err != nil {
					t.Fatal(err)
				}
				got = fmt.Appendf(got, "%s\n", text)
			}
		}
	})
	const golden = "testdata/views.jsonl"
	if *update {
		if err := os.WriteFile(golden, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("released keys must not change; for a new key, run with -update:\n%s", diff)
	}
}
