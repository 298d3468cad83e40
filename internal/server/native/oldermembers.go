package native

import (
	"sync"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

const (
	// olderMemberFetchBytes is the byte limit that the group members of the released clients put in each fetch.
	olderMemberFetchBytes = 1 << 20
	// maxMemberTopics and maxMemberTopicBytes limit the names that olderMembers remembers.
	maxMemberTopics     = 1024
	maxMemberTopicBytes = 1024
)

// olderMembers recognizes the fetches of group members on one connection, if the client predates FetchRequest.for_group.
// Such a member would otherwise process the copies that redrives append, and commit their transactions again.
//
// A member's fetch follows its heartbeats on the same connection, and has limits that the client's other reads do not use.
// A fetch that precedes the first heartbeat on a new connection is not recognized.
type olderMembers struct {
	mu sync.Mutex
	// topics holds the topics whose groups the client has joined.
	topics map[string]bool
	// current is set once the client has marked a fetch itself.
	current bool
}

// noteHeartbeat records that the client is a member of a group of the topic.
func (o *olderMembers) noteHeartbeat(topic string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.current || len(o.topics) == maxMemberTopics || len(topic) > maxMemberTopicBytes {
		return
	}
	if o.topics == nil {
		o.topics = map[string]bool{}
	}
	o.topics[topic] = true
}

// isForGroup reports whether a fetch comes from a member of a group.
func (o *olderMembers) isForGroup(m *quirev1.FetchRequest) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if m.ForGroup {
		o.current, o.topics = true, nil
		return true
	}
	return o.topics[m.Topic] && m.MaxBytes == olderMemberFetchBytes && m.MaxRecords > 0 && m.Filter == nil && m.Start.GetCursor() != ""
}
