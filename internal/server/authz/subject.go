package authz

import "github.com/quirelog/quire/internal/auth/acl"

// Subject names what an audited action acted on, besides Event.About.
type Subject struct {
	Group string `json:"group,omitempty"`
	Queue string `json:"queue,omitempty"`
	// Job is the ID of a job of Queue.
	Job string `json:"job,omitempty"`
	// Stream is the key of the Redis stream that Group belongs to.
	Stream string `json:"stream,omitempty"`
	// Role is set, to the same name as Event.About, if that is a role and not an identity.
	Role string `json:"role,omitempty"`
}

// About returns a view of the session whose audit events, including refusals, name the subject. It is for one request,
// and must not be closed.
func (s *Session) About(subject Subject) *Session {
	view := *s
	view.subject = subject
	return &view
}

// auditText returns text from a client in the form in which it is logged.
func auditText(text string) string {
	text = acl.Redact(text)
	return text[:min(len(text), maxAboutBytes)]
}

func (s Subject) sanitized() Subject {
	return Subject{Group: auditText(s.Group), Queue: auditText(s.Queue), Job: auditText(s.Job), Stream: auditText(s.Stream), Role: auditText(s.Role)}
}
