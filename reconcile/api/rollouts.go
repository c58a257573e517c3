package api

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// RolloutStartIn starts pushing previously reviewed plans in waves.
type RolloutStartIn struct {
	Plans map[string]string `json:"plans"`           // plan hashes by node name; at least one
	Wave  string            `json:"wave"`            // nodes per wave, as a count or a percentage such as 10%; empty for all
	Soak  int               `json:"soak,omitempty"`  // seconds that a wave must stay healthy before the next starts
	Retry bool              `json:"retry,omitempty"` // see [PushIn.Retry]; resuming a rollout sets it
	First []string          `json:"first,omitempty"` // nodes to push before the others

	Whole    bool `json:"whole,omitempty"`    // see [PushIn.Whole]
	NoBackup bool `json:"noBackup,omitempty"` // see [ReleaseIn.NoBackup]
}

// Rollout is a push in waves that the controller carries out.
type Rollout struct {
	ID      string        `json:"id"`
	By      string        `json:"by"`
	State   string        `json:"state"`
	Message string        `json:"message,omitempty"` // why the rollout is paused
	Soak    int           `json:"soak,omitempty"`    // see [RolloutStartIn.Soak]
	Created time.Time     `json:"created"`
	Nodes   []RolloutNode `json:"nodes"`
}

// RolloutNode is the progress of a rollout on one node.
type RolloutNode struct {
	Node       string    `json:"node"`
	Wave       int       `json:"wave"`  // counted from 1
	Hash       string    `json:"hash"`  // hash of the reviewed plan
	State      string    `json:"state"` // waiting, pushed or applied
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
	ID string `json:"id"` // ID of the rollout
}

// RolloutResumeIn is the request to resume a paused rollout.
type RolloutResumeIn struct {
	ID string `json:"id"` // ID of the rollout
	// Plans holds the hashes of newly reviewed plans, by node name. An entry for a node that has already applied the
	// rollout's changes is a conflict.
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
	case err != nil || n < 1 || (percent && n > 100):
		return 0, &Error{Code: CodeInvalidInput, Message: fmt.Sprintf("invalid wave size %s: expected a number of nodes or a percentage such as 10%%", text)}
	case percent:
		return max(1, (totalNodes*n+99)/100), nil
	}
	return n, nil
}
