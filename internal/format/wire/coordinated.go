package wire

// IsCoordinatedWrite reports whether requests of this type change the durable state of a topic's groups and queues, apart
// from their members and leases. If such a request is interrupted, its error must say that the outcome is
// unknown.
func (t Type) IsCoordinatedWrite() bool {
	switch t {
	case TypeSettleRequest, TypeCommitRequest, TypeSettleDeadLettersRequest, TypeSettleDeadByReasonRequest,
		TypeAlterQueueRequest, TypeResetQueueRequest, TypeResetGroupRequest, TypePauseRequest, TypeDeleteReaderRequest,
		TypeTrimTopicRequest:
		return true
	}
	return false
}
