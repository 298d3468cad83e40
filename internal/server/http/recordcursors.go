package httpfront

import "github.com/quirelog/quire/internal/server/api"

// recordCursorsParameter in the Accept header of a read requests a cursor in each record. It is a media type
// parameter because older brokers ignore those, while they reject an unknown query parameter.
const recordCursorsParameter = "cursors=each"

// deliveryWithCursors writes fetched records and adds to each the cursor that resumes after it. If the topic's
// cursors are longer than maxEventID, only the last record gets one.
func (l *lineWriter) deliveryWithCursors(d *api.Delivery) error {
	position := eventWriter{lineWriter: l}
	position.begin(d)
	return l.deliveryWith(d, position.advance)
}
