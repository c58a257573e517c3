package releases

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// rest holds what a push changes on a node besides its replicas and sections: the grants, and the records of unchanged modules.
type rest struct {
	Grants  []string  `json:"grants,omitempty"`
	Modules []string  `json:"modules,omitempty"`
	From    parts.Set `json:"from,omitzero"`
	To      parts.Set `json:"to,omitzero"`
}

// restOf returns what still differs between last and next after the changed modules have been copied.
func restOf(last, next parts.Set, changed []string) (r rest) {
	for _, c := range parts.Diff(last, next) {
		isRecord := (c.Kind == parts.Module || c.Kind == parts.Data) && !slices.Contains(changed, c.Name)
		switch {
		case c.Kind == parts.Grant:
			r.Grants = append(r.Grants, c.Name)
			r.From = r.From.With(last, c.Key)
			r.To = r.To.With(next, c.Key)
		case isRecord && !slices.Contains(r.Modules, c.Name) && !parts.SameRecords(last, next, c.Name):
			r.Modules = append(r.Modules, c.Name)
			r.From = r.From.WithRecords(last, c.Name)
			r.To = r.To.WithRecords(next, c.Name)
		}
	}
	return r
}

// apply leaves alone the skipped modules, and whatever has changed since r was computed.
func (r rest) apply(sent parts.Set, skip func(module string) bool) parts.Set {
	for _, module := range r.Modules {
		if !skip(module) && parts.SameRecords(sent, r.From, module) {
			sent = sent.WithRecords(r.To, module)
		}
	}
	return sent.WithGrants(r.To, slices.DeleteFunc(slices.Clone(r.Grants), func(id string) bool {
		grant, _ := schema.ParseGrantID(id)
		return skip(grant.Consumer) || skip(grant.Provider) || !parts.SameResource(sent, r.From, id)
	}))
}
