package buildkit

import (
	"strings"
	"time"

	"github.com/moby/buildkit/solver/pb"
)

// layerTimes returns the modification time for the files of each new layer, from the bottom up. It is the time of the
// last change to anything that the layer's step or an earlier one reads.
func layerTimes(graph *pb.Definition, changedAt func(patterns []string) (time.Time, error)) ([]time.Time, error) {
	var ops []*graphOp
	if _, err := rewriteGraph(graph, func(n *graphOp) error {
		ops = append(ops, n)
		return nil
	}); err != nil || len(ops) == 0 {
		return nil, err
	}
	layers := ops[len(ops)-1].layerOps()
	if len(layers) == 0 {
		return nil, nil
	}
	changed := map[*graphOp]time.Time{}
	for _, n := range ops {
		own, err := changedAt(n.contextPatterns())
		if err != nil {
			return nil, err
		}
		changed[n] = later(own, epoch)
		for _, input := range n.inputs {
			changed[n] = later(changed[n], changed[input])
		}
	}
	times := make([]time.Time, len(layers))
	for i, n := range layers {
		times[i] = changed[n]
	}
	return times, nil
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// layerOps returns the operations that each add a layer to the file system that n produces, from the bottom up.
func (n *graphOp) layerOps() (layers []*graphOp) {
	if n == nil {
		return nil
	}
	if actions := n.op.GetFile().GetActions(); len(actions) > 0 {
		return append(n.input(actions[0].Input).layerOps(), n)
	}
	for _, mount := range n.op.GetExec().GetMounts() {
		if mount.Dest == pb.RootMount {
			return append(n.input(mount.Input).layerOps(), n)
		}
	}
	for _, input := range n.inputs { // a merge for COPY --link, or the graph's final operation
		layers = append(layers, input.layerOps()...)
	}
	return layers
}

// contextPatterns returns the paths, possibly with wildcards, that n copies or mounts from the build context.
func (n *graphOp) contextPatterns() (patterns []string) {
	for _, action := range n.op.GetFile().GetActions() {
		if copied := action.GetCopy(); copied != nil && n.input(action.SecondaryInput).isContext() {
			patterns = append(patterns, copied.Src)
		}
	}
	for _, mount := range n.op.GetExec().GetMounts() {
		if n.input(mount.Input).isContext() {
			patterns = append(patterns, mount.Selector)
		}
	}
	return patterns
}

// input returns the operation that an input index refers to. It returns nil for an empty file system, and for the result
// of another action of n.
func (n *graphOp) input(index int64) *graphOp {
	if index < 0 || index >= int64(len(n.inputs)) {
		return nil
	}
	return n.inputs[index]
}

func (n *graphOp) isContext() bool {
	return n != nil && strings.HasPrefix(n.op.GetSource().GetIdentifier(), "local://")
}
