package cli

import (
	"regexp"

	"github.com/quirelog/quire/status"
)

// missingObject matches the messages for a missing identity, role, token, node, vnode or connection. Brokers of all
// releases report those as invalid_argument, and name the command that lists such objects.
var missingObject = regexp.MustCompile(" not found: (it may have ended; )?see `quire ")

// describeError returns the hint and the exit status that apply to an error unless a command overrides them.
func describeError(e *status.Error) (hint string, exit int) {
	if e.Code == status.InvalidArgument && missingObject.MatchString(e.Message) {
		return "check the name or ID", status.Lookup(status.TopicNotFound).Exit
	}
	row := status.Lookup(e.Code)
	return row.Remedy(), row.Exit
}
