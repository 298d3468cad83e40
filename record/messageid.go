package record

// MessageIDHeader is the name of the header that holds a record's message ID. Within its
// duplicate-window, a topic stores only the first record with a given key and message ID,
// whichever program sends it.
const MessageIDHeader = "quire-message-id"

// MessageID returns the header for a message ID, such as an order number. The ID is scoped to the
// record's key: records with different keys are never duplicates of each other.
func MessageID(id string) Header { return Header{Key: MessageIDHeader, Value: []byte(id)} }
