package httpfront

import (
	"net/http"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/status"
)

// These headers let a worker send its requests directly to the coordinator of its queue or group. CORS allows none of them,
// because a page can rarely reach or trust the nodes' own addresses.
const (
	// coordinatorHeader is "local", or the ID and the HTTP address of the coordinator as ID@HOST:PORT.
	coordinatorHeader = "Quire-Coordinator"
	// nodeHeader is the ID of a node: in a response of /healthz the responding one, and in a request the intended one.
	nodeHeader = "Quire-Node"
)

// nameCoordinator sets coordinatorHeader on the response to a POST for a queue or group, if its coordinator is known and has an
// HTTP address.
func (q *request) nameCoordinator() {
	var subject wire.Subject
	switch queue, group := q.pathValue("queue"), q.pathValue("group"); {
	case q.Method != http.MethodPost || q.session == nil:
		return
	case queue != "":
		subject = wire.QueueOf(q.topic, queue)
	case group != "":
		subject = wire.GroupOf(q.topic, group)
	default:
		return
	}
	spans, _ := q.session.Locate(subject)
	if len(spans) == 0 {
		return
	}
	n := spans[0].Node
	switch id := n.Store.String(); {
	case id == q.s.service.NodeID():
		q.w.Header().Set(coordinatorHeader, "local")
	case n.HTTP != "":
		q.w.Header().Set(coordinatorHeader, id+"@"+n.HTTP)
	}
}

// checkNode rejects a request that was meant for another node. An address that a client has verified may since have passed to
// a broker of another cluster.
func (q *request) checkNode() error {
	if id := q.Header.Get(nodeHeader); id != "" && id != q.s.service.NodeID() {
		return status.New(status.Unavailable, "the request is for node %.64s, but this address leads to a different one", id)
	}
	return nil
}

// clusterHeader is the ID of a cluster: in a response the broker's, and in a request the intended one. CORS does not allow it.
const clusterHeader = "Quire-Cluster"

// checkCluster names the broker's cluster in the response, and rejects a request that was meant for another.
func (q *request) checkCluster() error {
	own := q.s.service.ClusterID()
	if own != "" {
		q.w.Header().Set(clusterHeader, own)
	}
	if id := q.Header.Get(clusterHeader); id != "" && id != own {
		return &httpError{
			status: http.StatusServiceUnavailable,
			err:    status.New(status.Unavailable, "the request is for cluster %.64s, but the broker at this address does not belong to it", id),
			hint:   "correct the client's addresses, or restart it if its cluster was replaced",
		}
	}
	return nil
}
