package api

import (
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/server/authz"
)

// about returns a view of the session, for one request, whose audit events name a group or a queue.
func (s *Session) about(group, queue string) *Session {
	return s.aboutSubject(authz.Subject{Group: group, Queue: queue})
}

func (s *Session) aboutSubject(subject authz.Subject) *Session {
	view := *s
	view.login = s.login.About(subject)
	return &view
}

// aboutRequest is like about for the group or queue that req names.
func (s *Session) aboutRequest(req wire.Message) *Session {
	var group, queue string
	if m, ok := req.(interface{ GetGroup() string }); ok {
		group = m.GetGroup()
	}
	if m, ok := req.(interface{ GetQueue() string }); ok {
		queue = m.GetQueue()
	}
	return s.about(group, queue)
}

// subject returns the stream and the group of an audited operation. Those are subcommands of XGROUP, whose arguments
// start with their name, the key and the group.
func (op *storeOp) subject() authz.Subject {
	if len(op.Args) < 3 {
		return authz.Subject{}
	}
	return authz.Subject{Stream: string(op.Args[1]), Group: string(op.Args[2])}
}
