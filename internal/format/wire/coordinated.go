package wire

// IsCoordinatedWrite reports whether requests of this type change the durable state of a group or queue, other than its
// members and leases. If such a request is interrupted, its error must report an unknown outcome.
func (t Type) IsCoordinatedWrite() bool {
	switch t {
	case TypeSettleRequest, TypeCommitRequest, TypeSettleDeadLettersRequest, TypeSettleDeadByReasonRequest,
		TypeAlterQueueRequest, TypeResetQueueRequest, TypeResetGroupRequest, TypePauseRequest, TypeDeleteReaderRequest,
		TypeTrimTopicRequest:
		return true
	}
	return false
}
