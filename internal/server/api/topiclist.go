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
	// statsTimeout is the total time that a topic listing waits for range leaders to report the statistics of
	// the topics on one page.
	statsTimeout = time.Second
	// statsConcurrency is the number of topics whose statistics are fetched concurrently.
	statsConcurrency = 32
	// afterAll sorts after every character of a name.
	afterAll = "\xff"
)

// TopicQuery selects a page of the topics that a client can see, without the internal ones.
type TopicQuery struct {
	// Scope is TENANT/NAMESPACE/, or empty for all namespaces.
	Scope string
	// Prefix selects the topics whose names begin with it, with or without their tenant and namespace.
	Prefix string
	// Search selects the topics whose names contain it, without regard to case.
	Search string
	// After is the last name of the previous page, and Limit is the size of the page.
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
	visible, search := who.VisiblePrefixes(), strings.ToLower(q.Search)
	// Filter outside the catalog's lock, in chunks, because a search can pass over all topics. The first chunk has
	// just enough for a page and a filter that rejects nothing. Later ones have the maximum size.
	for left, size := true, q.Limit+1; left && !more; size = 0 {
		var chunk []TopicInfo
		if chunk, left, err = a.s.backend.Tenants.ListTopicsOf(ctx, tenant, from, size, func(catalog.Name) bool { return true }); err != nil {
			return nil, false, err
		}
		for i := 0; i < len(chunk) && !more; i++ {
			if from, err = catalog.ParseInternalName(chunk[i].Name); err != nil {
				return nil, false, err
			}
			if !q.matches(from) || !strings.Contains(strings.ToLower(chunk[i].Name), search) || !who.Admin && !who.CanSee(chunk[i].Name) {
				continue
			}
			if more = len(page) == q.Limit; !more {
				page = append(page, ListedTopic{TopicInfo: chunk[i]})
			}
		}
		from = q.skipAhead(skipToAny(from, visible))
	}
	if q.Stats {
		a.addStats(ctx, page)
	}
	return page, more, nil
}

func (q *TopicQuery) matches(n catalog.Name) bool {
	return (strings.HasPrefix(n.Topic, q.Prefix) || strings.Contains(q.Prefix, "/") && strings.HasPrefix(n.String(), q.Prefix)) &&
		!n.IsInternal() && (q.Scope == "" || strings.HasPrefix(n.String(), q.Scope))
}

// skipAhead speeds up a prefix search over the sorted topic names. Given the last name examined, it returns the
// name after which to continue, skipping names in the same namespace that cannot match the prefix.
func (q *TopicQuery) skipAhead(last catalog.Name) catalog.Name {
	namespace := last.Tenant + "/" + last.Namespace + "/"
	prefix, inNamespace := strings.CutPrefix(q.Prefix, namespace)
	switch {
	case !inNamespace && strings.Contains(prefix, "/"):
		if !strings.HasPrefix(namespace, prefix) {
			last.Topic = afterAll
		}
	case strings.HasPrefix(last.Topic, prefix):
	case last.Topic > prefix:
		last.Topic = afterAll
	default:
		// Skip to just before the prefix, because a topic may be named exactly like the prefix.
		n := len(prefix) - 1
		last.Topic = max(last.Topic, prefix[:n]+string([]byte{max(prefix[n], 1) - 1})+afterAll)
	}
	return last
}

// skipToAny is like TopicQuery.skipAhead, but skips only the names that have none of the prefixes.
func skipToAny(last catalog.Name, prefixes []string) catalog.Name {
	next := last
	next.Topic = afterAll
	for _, prefix := range prefixes {
		q := TopicQuery{Prefix: prefix}
		next.Topic = min(next.Topic, q.skipAhead(last).Topic)
	}
	return next
}

func (a Admin) addStats(ctx context.Context, page []ListedTopic) {
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	var asked errgroup.Group
	asked.SetLimit(statsConcurrency)
	for i := range page {
		asked.Go(func() error {
			if t, err := a.s.backend.Reader.Lookup(page[i].Name); err == nil {
				page[i].Stats = new(t.Stats(ctx))
			}
			return nil
		})
	}
	_ = asked.Wait() // the goroutines always return nil
}
