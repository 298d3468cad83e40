package kafkagroup

import "fmt"

// Code is an error code of the Kafka protocol.
type Code int16

// The codes with which a group rejects requests.
const (
	MessageTooLarge           Code = 10
	OffsetMetadataTooLarge    Code = 12
	NotCoordinator            Code = 16
	IllegalGeneration         Code = 22
	InconsistentGroupProtocol Code = 23
	UnknownMemberID           Code = 25
	InvalidSessionTimeout     Code = 26
	RebalanceInProgress       Code = 27
	InvalidCommitOffsetSize   Code = 28
	InvalidRequest            Code = 42
	NonEmptyGroup             Code = 68
	MemberIDRequired          Code = 79
	GroupMaxSizeReached       Code = 81
	FencedInstanceID          Code = 82
	GroupSubscribedToTopic    Code = 86
)

// Rejection is the type of every error with which a State answers a request.
type Rejection struct {
	Code Code
	// Reason explains a mistake or a limit to an operator. It is empty for the ordinary steps of the protocol.
	Reason string
}

func (r Rejection) Error() string { return fmt.Sprintf("Kafka error %d %s", r.Code, r.Reason) }

// The rejections that clients handle as part of the protocol.
var (
	ErrUnknownMember     error = Rejection{Code: UnknownMemberID}
	ErrIllegalGeneration error = Rejection{Code: IllegalGeneration}
	ErrRebalancing       error = Rejection{Code: RebalanceInProgress}
	ErrFencedInstance    error = Rejection{Code: FencedInstanceID}
	ErrMemberIDRequired  error = Rejection{Code: MemberIDRequired}
	ErrNotEmpty          error = Rejection{Code: NonEmptyGroup}
	ErrSubscribed        error = Rejection{Code: GroupSubscribedToTopic}
	// ErrOvertaken rejects a commit that would undo a later one; see commitOrder. Its code makes a client reconnect and retry.
	ErrOvertaken error = Rejection{Code: NotCoordinator}
)

func reject(code Code, format string, args ...any) error {
	return Rejection{code, fmt.Sprintf(format, args...)}
}
