package coordinator

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// list returns a page of the names of a topic's groups or queues.
func (c *Coordinator) list(ctx context.Context, m *quirev1.ListReadersRequest) (wire.Message, error) {
	const page = 1000
	id, err := c.b.TopicID(m.Topic)
	if err != nil {
		return nil, err
	}
	store, err := c.dir.Main(ctx)
	if err != nil {
		return nil, err
	}
	prefix := directory.PrefixOf(directory.Group, id)
	if m.Queues {
		prefix = directory.PrefixOf(directory.Queue, id)
	}
	names := statestore.Pages{Store: store, Prefix: prefix}
	if m.After != "" {
		names.After = append(prefix[:len(prefix):len(prefix)], m.After...)
	}
	out := &quirev1.ListReadersResponse{More: true}
	for out.More && len(out.Names) < page {
		var items []kv.KeyValue
		if items, out.More, err = names.Next(ctx, page-len(out.Names)); err != nil {
			return nil, err
		}
		for i := range items {
			out.Names = append(out.Names, string(items[i].Key[len(prefix):]))
		}
	}
	return out, nil
}
