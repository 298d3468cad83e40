package logreader

// Browser serves people who browse a topic: it reads backwards, finds a record by its ID, and counts records by append
// time. It never waits for new records. It is safe for concurrent use.
type Browser struct {
	*topicView
	segments *Segments
	locator  *locator
	metrics  *Metrics
}
