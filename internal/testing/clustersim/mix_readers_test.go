//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/quirelog/quire/client"
)

// mixReaders start a reader with the given name, which follows the topic and must get all its records.
var mixReaders = map[string]func(m *mix, name string){
	"subscriber":     func(m *mix, name string) { m.followWith(name, (*view).subscribeFromStart) },
	"fetcher":        func(m *mix, name string) { m.followWith(name, (*view).fetchPages) },
	"http-polls":     func(m *mix, name string) { m.followWith(name, (*view).pollHTTP) },
	"http-events":    func(m *mix, name string) { m.followWith(name, (*view).followEvents) },
	"members":        (*mix).runMembers,
	"kafka-consumer": (*mix).runKafkaConsumer,
	"kafka-group":    (*mix).runKafkaGroup,
	"kafka-copiers":  (*mix).runCopiers,
}

// runMembers starts a group whose members come and go. A record may be delivered again, but it is committed once.
func (m *mix) runMembers(name string) {
	w, a, v := m.w, m.w.slowActor(name), m.view(name)
	for i := range 2 {
		g := w.client(name).Group(m.topic, "g")
		w.consume(name, i > 0, func(ctx context.Context) error {
			return g.Process(ctx, func(_ context.Context, r client.GroupRecord) error {
				if a.note(nil); !v.seen[numberOf(r.Record)] {
					v.add(r.Record)
				}
				r.Tx.Add(sumsTopic, []byte(name), 1)
				return nil
			}, client.MemberName(fmt.Sprint("m", i)), client.StartAt(client.FromStart()))
		})
	}
	w.finally("group-incomplete", v.complete)
	w.finally("group-sum", v.expectSum)
}

// expectSum returns an error unless the reader's counter equals the number of its records. A record that is removed after its
// delivery need not be delivered again.
func (v *view) expectSum(ctx context.Context) error {
	sum, err := v.w.admin.Counter(sumsTopic).Get(ctx, []byte(v.name))
	least := len(slices.DeleteFunc(slices.Collect(maps.Keys(v.seen)), v.mayBeGone))
	if err == nil && (int(sum) < least || int(sum) > len(v.seen)) {
		return fmt.Errorf("%s has committed %d times for %d records", v.name, sum, len(v.seen))
	}
	return err
}

func (m *mix) runKafkaConsumer(name string) {
	a := m.w.slowActor(name)
	c := m.newKafkaConsumer(source{topic: m.topic}, name)
	m.w.clients = append(m.w.clients, c)
	m.w.poll(func(ctx context.Context) { c.poll(ctx, a) })
	m.w.finally("kafka-incomplete", c.view.complete)
	m.w.finally("kafka-sizes", func(ctx context.Context) error { return c.expectSizes(ctx, m.topic) })
}
