package membership

import "github.com/quirelog/quire/internal/network/peer"

// Message types of consistent cuts. They require feature level 9.
const (
	TypeHold peer.Type = 64 + iota
	TypeRelease
)
