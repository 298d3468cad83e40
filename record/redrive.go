package record

// A redrive appends a dead letter to its topic again, where all readers see it. The new record has a record ID and
// a message ID of its own. These headers name the record that was first appended, however often it is redriven.
const (
	// OriginalIDHeader holds the ID under which groups, queues and other readers saw the original record.
	OriginalIDHeader = "quire-original-id"
	// OriginalMessageIDHeader holds the message ID of the original record, if it had one.
	OriginalMessageIDHeader = "quire-original-message-id"
)

// OriginalID returns the ID of the record that r repeats if r was appended by a redrive, and "" otherwise.
// A reader that deduplicates by record ID should prefer it to the ID of r itself.
func (r *Record) OriginalID() string {
	for _, h := range r.Headers {
		if h.Key == OriginalIDHeader {
			return string(h.Value)
		}
	}
	return ""
}
