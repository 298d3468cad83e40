package health

import (
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// maxClockOffset is how far a node's clock may differ from the cluster time before the status reports it. It leaves room
// for the delay of the messages that carry the clock's readings.
const maxClockOffset = 5 * time.Second

// clockProblems returns a problem for each of the nodes whose clock is wrong.
func (rp *Reporter) clockProblems(nodes []*catalog.Node) (all []*problem) {
	for _, n := range nodes {
		offset, direction := rp.cfg.Clock.OffsetOf(n.Store), "ahead"
		if n.Store == rp.cfg.Self {
			offset = rp.cfg.Clock.Offset()
		}
		if offset.Abs() <= maxClockOffset {
			continue
		}
		if offset < 0 {
			direction = "behind"
		}
		all = append(all, &problem{
			Kind: "clock_offset", Node: n.Name,
			Summary: fmt.Sprintf("the clock of node %s is %v %s", n.Name, offset.Abs().Round(time.Second), direction),
			Cause:   "it differs from the cluster time, which the node uses instead as long as most clocks are right",
			Remedy:  "repair the time synchronization of its machine; the node needs no restart",
		})
	}
	return all
}
