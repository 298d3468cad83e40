package api

import (
	"context"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// statsTimeout is how long a page of topics waits for the leaders of all its topics together.
	statsTimeout = time.Second
	// statsConcurrency is the number of topics whose leaders are asked at a time.
	statsConcurrency = 32
)

// TopicQuery selects a page of the topics that a client can see, without the internal ones.
type TopicQuery struct {
	// Scope is TENANT/NAMESPACE/, or empty for all namespaces.
	Scope string
	// Prefix selects the topics whose names begin with it, with or without their tenant and namespace.
	Prefix string
	// After is the last name of the previous page, and Limit is at most 1,000.
	After string
	Limit int
	// Stats adds each topic's size and load.
	Stats bool
}

// ListedTopic is a topic of a page. Stats is nil if it was not requested, or if the topic has just been deleted.
type ListedTopic struct {
	TopicInfo
	Stats *topics.Stats
}

// FindTopics returns a page of topics in name order, and reports whether there are more.
func (a Admin) FindTopics(ctx context.Context, q TopicQuery) (page []ListedTopic, more bool, err error) {
	who := a.s.who
	var from catalog.Name
	if q.After != "" {
		if from, err = catalog.ParseName(q.After); err != nil {
			return nil, false, err
		}
	}
	tenant := who.Tenant
	if who.Admin {
		tenant = ""
	}
	qualified := strings.Contains(q.Prefix, "/")
	list, more, err := a.s.backend.ListTopicsOf(ctx, tenant, from, q.Limit, func(n catalog.Name) bool {
		// The cheapest test comes first, because a search can pass over all topics.
		return (strings.HasPrefix(n.Topic, q.Prefix) || qualified && strings.HasPrefix(n.String(), q.Prefix)) &&
			!n.IsInternal() && (q.Scope == "" || strings.HasPrefix(n.String(), q.Scope)) && (who.Admin || who.CanSee(n.Short()))
	})
	page = make([]ListedTopic, len(list))
	for i := range list {
		page[i].TopicInfo = list[i]
	}
	if q.Stats {
		a.addStats(ctx, page)
	}
	return page, more, err
}

func (a Admin) addStats(ctx context.Context, page []ListedTopic) {
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	var asked errgroup.Group
	asked.SetLimit(statsConcurrency)
	for i := range page {
		asked.Go(func() error {
			if t, err := a.s.backend.Lookup(page[i].Name); err == nil {
				page[i].Stats = new(t.Stats(ctx))
			}
			return nil
		})
	}
	_ = asked.Wait() // the goroutines always return nil
}
