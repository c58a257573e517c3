package releases

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"strconv"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// Release 0.6 stores whole documents in a release. One that it has drafted keeps that form, because the release of the controller's
// upgrade is such a one: the old controller must be able to continue it, and to roll it back.

// inlineState is that form of a set.
type inlineState struct {
	schema.Declaration
	Assignments []api.Assignment `json:"assignments"`
}

func encodeInline(s parts.Set) ([]byte, error) {
	state := inlineState{Declaration: s.Declaration(), Assignments: s.Assignments()}
	state.Resources = s.Resources() // with their dependencies on the modules that the set lacks
	return schema.Encode(state)
}

// decodeInline accepts a document, or the number of one in the column states.
func decodeInline(text []byte, lines [][]byte, s *parts.Set) (err error) {
	if line, err := strconv.Atoi(string(text)); err == nil {
		if line < 1 || line > len(lines) {
			return fmt.Errorf("it refers to state %d of %d", line, len(lines))
		}
		text = lines[line-1]
	}
	var state inlineState
	if err := json.Unmarshal(text, &state); err != nil {
		return err
	}
	state.Schema = cmp.Or(state.Schema, schema.Version) // most states have no sections
	*s, err = parts.Split(state.Declaration, state.Assignments)
	return err
}
