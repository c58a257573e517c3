package api

import (
	"strings"
	"time"
)

// KeysShow reports whether the mesh's keys can be replaced, and which nodes have yet to complete the last replacement.
var KeysShow = Call[None, KeyStatus]{"keys", "show", "mesh:nodes:read", Query}

// KeyStatus describes the replacement of a mesh's keys.
type KeyStatus struct {
	Replaced  time.Time       `json:"replaced,omitzero"`   // when the keys were last replaced
	Nodes     []NodeKeyStatus `json:"nodes"`               // the nodes that have not completed that replacement
	Obstacles []string        `json:"obstacles,omitempty"` // what prevents a replacement, each with its remedy
	Busy      []string        `json:"busy,omitempty"`      // the releases, backups and restores that a replacement would wait for
	Restarts  []string        `json:"restarts,omitempty"`  // the applications that a replacement would restart
}

// Refusal returns the obstacles as an error, or nil if there are none.
func (s KeyStatus) Refusal() error {
	if len(s.Obstacles) == 0 {
		return nil
	}
	return &Error{Code: CodeBlocked, Message: "the keys cannot be replaced, and nothing was changed: " + strings.Join(s.Obstacles, "; ")}
}

// NodeKeyStatus describes a node that has not completed a replacement of the mesh's keys.
type NodeKeyStatus struct {
	Node    string `json:"node"`    // name of the node
	State   string `json:"state"`   // awaits-rejoin, updating or waiting
	Message string `json:"message"` // what remains to be done
}

// The values of [NodeKeyStatus.State].
const (
	KeysAwaitRejoin = "awaits-rejoin" // the node still trusts the old keys
	KeysUpdating    = "updating"      // its modules are getting new credentials
	KeysWaiting     = "waiting"       // those that are left cannot get them yet
)
