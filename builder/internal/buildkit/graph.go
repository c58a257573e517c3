package buildkit

import (
	"cmp"
	"fmt"

	"github.com/moby/buildkit/solver/pb"
	"github.com/opencontainers/go-digest"
)

// node is an operation of a build graph.
type node struct {
	op       *pb.Op
	metadata *pb.OpMetadata
	inputs   []*node
	digest   string // after editing
}

// rewriteGraph applies edit to every operation. Operations refer to their inputs by digest, and a
// definition lists inputs first, so one pass can update all references.
func rewriteGraph(graph *pb.Definition, edit func(*node) error) (*pb.Definition, error) {
	out := &pb.Definition{
		Metadata: map[string]*pb.OpMetadata{},
		Source:   &pb.Source{Infos: graph.GetSource().GetInfos(), Locations: map[string]*pb.Locations{}},
	}
	nodes := map[string]*node{} // by original digest
	for _, data := range graph.Def {
		original := digest.FromBytes(data).String()
		n := &node{op: &pb.Op{}, metadata: cmp.Or(graph.Metadata[original], &pb.OpMetadata{})}
		if err := n.op.Unmarshal(data); err != nil {
			return nil, err
		}
		for _, input := range n.op.Inputs {
			from, ok := nodes[input.Digest]
			if !ok {
				return nil, fmt.Errorf("build graph uses %s before defining it", input.Digest)
			}
			input.Digest, n.inputs = from.digest, append(n.inputs, from)
		}
		locations := graph.GetSource().GetLocations()[original]
		if err := edit(n); err != nil {
			return nil, &StepError{Line: firstLine(locations), Err: err}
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

func firstLine(locations *pb.Locations) int {
	for _, location := range locations.GetLocations() {
		if len(location.Ranges) > 0 {
			return int(location.Ranges[0].GetStart().GetLine())
		}
	}
	return 0
}
