package cli

import "github.com/quirelog/quire/status"

// describeError returns the hint and the exit status that apply to an error unless a command overrides them.
func describeError(e *status.Error) (hint string, exit int) {
	if e.Reason == status.ReasonObjectNotFound {
		return "check the name or ID", status.Lookup(status.TopicNotFound).Exit
	}
	return e.Hint(), status.Lookup(e.Code).Exit
}
