package buildkit

import (
	"cmp"
	"fmt"

	"github.com/moby/buildkit/solver/pb"
	"github.com/opencontainers/go-digest"
)

// graphOp is one operation in BuildKit's build graph (LLB).
type graphOp struct {
	op       *pb.Op
	metadata *pb.OpMetadata
	inputs   []*graphOp
	digest   string // the operation's new digest, after rewriteGraph has edited it
}

// rewriteGraph calls edit on every operation of a build graph. Editing an operation changes its digest, so
// rewriteGraph also updates the operations that refer to that digest. One pass is enough, because each
// operation comes after its dependencies.
func rewriteGraph(graph *pb.Definition, edit func(*graphOp) error) (*pb.Definition, error) {
	out := &pb.Definition{
		Metadata: map[string]*pb.OpMetadata{},
		Source:   &pb.Source{Infos: graph.GetSource().GetInfos(), Locations: map[string]*pb.Locations{}},
	}
	nodes := map[string]*graphOp{} // operations by their digest before editing
	for _, data := range graph.Def {
		original := digest.FromBytes(data).String()
		n := &graphOp{op: &pb.Op{}, metadata: cmp.Or(graph.Metadata[original], &pb.OpMetadata{})}
		if err := n.op.Unmarshal(data); err != nil {
			return nil, err
		}
		for _, input := range n.op.Inputs {
			from, ok := nodes[input.Digest]
			if !ok {
				return nil, fmt.Errorf("build graph refers to operation %s before defining it", input.Digest)
			}
			input.Digest, n.inputs = from.digest, append(n.inputs, from)
		}
		locations := graph.GetSource().GetLocations()[original]
		if err := edit(n); err != nil {
			return nil, &StepError{Line: firstSourceLineNumber(locations), Err: err}
		}
		edited, err := n.op.Marshal()
		if err != nil {
			return nil, err
		}
		n.digest, nodes[original] = digest.FromBytes(edited).String(), n
		out.Def, out.Metadata[n.digest] = append(out.Def, edited), n.metadata
		if locations != nil {
			out.Source.Locations[n.digest] = locations
		}
	}
	return out, nil
}

func firstSourceLineNumber(locations *pb.Locations) int {
	for _, location := range locations.GetLocations() {
		if len(location.Ranges) > 0 {
			return int(location.Ranges[0].GetStart().GetLine())
		}
	}
	return 0
}
