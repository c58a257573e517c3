package api

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// RolloutStartIn starts pushing previously reviewed plans in waves. Plans maps a node name to its plan hash.
type RolloutStartIn struct {
	Plans map[string]string `json:"plans"`
	Wave  string            `json:"wave"`            // nodes per wave, as a count or a percentage; see [WaveSize]
	Soak  int               `json:"soak,omitempty"`  // seconds that a wave must stay healthy before the next starts
	Retry bool              `json:"retry,omitempty"` // see [PushIn.Retry]; resuming a rollout sets it
	First []string          `json:"first,omitempty"` // nodes to push before the others
}

// Rollout is a push in waves that the controller carries out. State is running, paused, done or cancelled.
type Rollout struct {
	ID      string        `json:"id"`
	By      string        `json:"by"`
	State   string        `json:"state"`
	Message string        `json:"message,omitempty"` // why the rollout is paused
	Soak    int           `json:"soak,omitempty"`
	Created time.Time     `json:"created"`
	Nodes   []RolloutNode `json:"nodes"`
}

// RolloutNode is the progress of a rollout on one node. State is waiting, pushed or applied.
type RolloutNode struct {
	Node       string    `json:"node"`
	Wave       int       `json:"wave"`
	Hash       string    `json:"hash"`
	State      string    `json:"state"`
	Generation int64     `json:"generation,omitempty"`
	Since      time.Time `json:"since,omitzero"` // when State last changed
}

// The states of a [Rollout].
const (
	RolloutRunning   = "running"
	RolloutPaused    = "paused"
	RolloutDone      = "done"
	RolloutCancelled = "cancelled"
)

// RolloutWaiting is the state of a [RolloutNode] whose wave has not started. The node later moves to
// [NodePushed] and then [NodeApplied].
const RolloutWaiting = "waiting"

// RolloutRef names a rollout by its id.
type RolloutRef struct {
	ID string `json:"id"`
}

// RolloutResumeIn is the request to resume a paused rollout. Plans maps node names to the hashes of newly
// reviewed plans. An entry is ignored if its node has already applied the rollout's changes.
type RolloutResumeIn struct {
	ID    string            `json:"id"`
	Plans map[string]string `json:"plans,omitempty"`
}

// RolloutListOut lists rollouts, newest first.
type RolloutListOut struct {
	Rollouts []Rollout `json:"rollouts"`
}

// WaveSize parses a wave size and returns the number of nodes to push at once. The size is a count, a
// percentage of totalNodes such as "10%", or empty for all nodes.
func WaveSize(text string, totalNodes int) (int, error) {
	if text == "" {
		return max(totalNodes, 1), nil
	}
	share, percent := strings.CutSuffix(text, "%")
	n, err := strconv.Atoi(share)
	switch {
	case err != nil || n < 1 || percent && n > 100:
		return 0, &Error{Code: CodeInvalidInput, Message: fmt.Sprintf("invalid wave size %s: expected a number of nodes or a percentage such as 10%%", text)}
	case percent:
		return max(1, (totalNodes*n+99)/100), nil
	}
	return n, nil
}
