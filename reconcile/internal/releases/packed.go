package releases

import (
	"github.com/mesh-control/mesh/reconcile/internal/splice"
)

// manyNodes is the size above which a push trades simplicity for less work. Each pass reads and writes all its releases.
const manyNodes = 16

// storedProgress is the column progress.
type storedProgress struct {
	progress
	Packed *packedProgress `json:"packed,omitempty"`
}

// packedProgress replaces the fields of the same names for a push's release with many nodes. It has equal states only once.
type packedProgress struct {
	States  splice.Pool             `json:"states"`
	Targets map[string]packedTarget `json:"targets"`
	Plan    []packedStep            `json:"plan"`
	Failure string                  `json:"failure,omitempty"`
}

type packedTarget struct {
	target
	State int `json:"state"`
}

type packedStep struct {
	step
	Before *int `json:"before,omitempty"` // nil until the step is sent
}

func (r *release) pack() storedProgress {
	stored := storedProgress{progress: r.progress}
	if !r.isPart() || len(r.Targets) <= manyNodes {
		return stored
	}
	packed := &packedProgress{Targets: map[string]packedTarget{}, Failure: r.Failure}
	for node, t := range r.Targets {
		packed.Targets[node] = packedTarget{t, packed.States.Add(t.State)}
	}
	for _, s := range r.Plan {
		entry := packedStep{step: s}
		if s.Before.Modules != nil {
			entry.Before = new(packed.States.Add(s.Before))
		}
		packed.Plan = append(packed.Plan, entry)
	}
	stored.Packed = packed
	// An older controller cannot read that. These make it fail the release without changing a node, whether it is queued or running.
	stored.Targets = map[string]target{}
	stored.Plan = nil
	stored.Requested = "packed"
	stored.Failure = "the controller was replaced by an older one; push again"
	return stored
}

func (s storedProgress) unpack() progress {
	p, packed := s.progress, s.Packed
	if packed == nil {
		return p
	}
	p.Requested = ""
	p.Failure = packed.Failure
	p.Targets = make(map[string]target, len(packed.Targets))
	for node, t := range packed.Targets {
		t.target.State = packed.States.Get(t.State, node)
		p.Targets[node] = t.target
	}
	p.Plan = make([]step, len(packed.Plan))
	for i, entry := range packed.Plan {
		p.Plan[i] = entry.step
		if entry.Before != nil {
			p.Plan[i].Before = packed.States.Get(*entry.Before, entry.Node)
		}
	}
	return p
}
