package record

// A redrive returns a dead letter to its queue, and appends a copy that stream readers see. The copy has a record ID and
// a message ID of its own. These headers name the record that was first appended, however often it is redriven. They
// only inform: the broker does not read them to decide who receives a record.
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

// UserHeaders returns a copy of r's headers without those that identify r: its message ID and, if it was redriven,
// its original IDs. Use it to pass headers on to a new record. With all of r.Headers, the broker could drop the new
// record as a duplicate, and readers would take it for a redelivery of r.
func (r *Record) UserHeaders() []Header {
	var headers []Header
	for _, h := range r.Headers {
		if h.Key != MessageIDHeader && h.Key != OriginalIDHeader && h.Key != OriginalMessageIDHeader {
			headers = append(headers, h)
		}
	}
	return headers
}
