package kafka

// groupRequests returns the rows of the requests for consumer groups.
func groupRequests() []request { return nil }
