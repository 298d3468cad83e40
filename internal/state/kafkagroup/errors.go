package kafkagroup

import "fmt"

// Code is an error code of the Kafka protocol.
type Code int16

// The codes with which a group rejects requests.
const (
	MessageTooLarge           Code = 10
	OffsetMetadataTooLarge    Code = 12
	CoordinatorLoadInProgress Code = 14
	NotCoordinator            Code = 16
	IllegalGeneration         Code = 22
	InconsistentGroupProtocol Code = 23
	UnknownMemberID           Code = 25
	InvalidSessionTimeout     Code = 26
	RebalanceInProgress       Code = 27
	InvalidCommitOffsetSize   Code = 28
	InvalidRequest            Code = 42
	InvalidProducerEpoch      Code = 47
	InvalidTxnState           Code = 48
	InvalidProducerIDMapping  Code = 49
	NonEmptyGroup             Code = 68
	GroupIDNotFound           Code = 69
	MemberIDRequired          Code = 79
	GroupMaxSizeReached       Code = 81
	FencedInstanceID          Code = 82
	GroupSubscribedToTopic    Code = 86
	UnstableOffsetCommit      Code = 88
	FencedMemberEpoch         Code = 110
	UnreleasedInstanceID      Code = 111
	UnsupportedAssignor       Code = 112
	StaleMemberEpoch          Code = 113
	InvalidRegularExpression  Code = 128
)

// Rejection is the type of every error with which a State answers a request.
type Rejection struct {
	Code Code
	// Reason explains a mistake or a limit to an operator. It is empty for the ordinary steps of the protocol.
	Reason string
	// Ticket is set if the client must repeat the request on the same connection.
	Ticket Ticket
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
	ErrFencedEpoch       error = Rejection{Code: FencedMemberEpoch}
	ErrStaleEpoch        error = Rejection{Code: StaleMemberEpoch}
	ErrUnstable          error = Rejection{Code: UnstableOffsetCommit}
	ErrProducerFenced    error = Rejection{Code: InvalidProducerEpoch}
	ErrWrongProducer     error = Rejection{Code: InvalidProducerIDMapping}
	ErrNotInTxn          error = Rejection{Code: InvalidTxnState}
	// ErrOvertaken rejects a commit that would undo a later one; see commitOrder. Its code makes a client reconnect and retry.
	ErrOvertaken error = Rejection{Code: NotCoordinator}
)

func reject(code Code, format string, args ...any) error {
	return Rejection{Code: code, Reason: fmt.Sprintf(format, args...)}
}
