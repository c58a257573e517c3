package releases

import (
	"bytes"
	"cmp"
	"context"
	jsonv1 "encoding/json"
	"encoding/json/v2"
	"fmt"
	"runtime"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// releaseRow has the columns of a release. Decoding its documents here is much faster than scanning into the values.
type releaseRow struct {
	Status             api.Release
	Locks              []string
	Versions, Progress []byte
	Parts              []string
	States             []byte // only release 0.6 writes it
}

// storedProgress is the column progress. The fields that hold parts are in Current, so that a controller of release 0.6 does not
// misread them after a failed upgrade. It finds no steps, and fails the release.
type storedProgress struct {
	progress
	Current *draftedProgress `json:"current,omitempty"`
	Large   *draftedProgress `json:"large,omitempty"` // only release 0.6 writes it
}

// draftedProgress replaces the same fields of [progress].
type draftedProgress struct {
	Targets   map[string]plan.Target `json:"targets"`
	Plan      []step                 `json:"plan"`
	Inherited []step                 `json:"inherited,omitempty"`
	Failure   string                 `json:"failure,omitempty"`
	Requested string                 `json:"requested,omitempty"`
	Pushing   *pushProgress          `json:"pushing,omitempty"`
}

func (p *progress) setDrafted(d draftedProgress) {
	p.Targets = d.Targets
	p.Plan = d.Plan
	p.Inherited = d.Inherited
	p.Failure = d.Failure
	p.Requested = d.Requested
	p.Pushing = d.Pushing
}

// forOlderController replaces the fields in [storedProgress.Current]. Requested fails a release that is still queued.
var forOlderController = draftedProgress{
	Targets: map[string]plan.Target{}, Requested: "parts", Failure: "the controller was replaced by an older one; push again",
}

// partList has the parts to which a release's sets refer by position. It only grows.
type partList struct {
	all       []*parts.Part
	positions map[string]int // by digest; filled on first use
}

func (l *partList) digests() []string {
	digests := make([]string, len(l.all))
	for i, p := range l.all {
		digests[i] = p.Digest()
	}
	return digests
}

func (l *partList) encode(s parts.Set) ([]byte, error) {
	if l.positions == nil {
		l.positions = make(map[string]int, len(l.all))
		for i, p := range l.all {
			l.positions[p.Digest()] = i
		}
	}
	positions := make([]int, len(s.Parts()))
	for i, p := range s.Parts() {
		if _, isListed := l.positions[p.Digest()]; !isListed {
			l.positions[p.Digest()] = len(l.all)
			l.all = append(l.all, p)
		}
		positions[i] = l.positions[p.Digest()]
	}
	return json.Marshal(positions)
}

func (l *partList) decode(text []byte, s *parts.Set) error {
	var positions []int
	if err := json.Unmarshal(text, &positions); err != nil {
		return err
	}
	selected := make([]*parts.Part, len(positions))
	for i, position := range positions {
		if position < 0 || position >= len(l.all) {
			return fmt.Errorf("it refers to part %d of %d", position, len(l.all))
		}
		selected[i] = l.all[position]
	}
	*s = parts.NewSet("", selected...)
	return nil
}

func (row releaseRow) decode(loaded map[string]*parts.Part) (*release, error) {
	r := &release{Release: row.Status, locks: row.Locks, planned: row.Status.State != api.ReleaseQueued}
	if err := json.Unmarshal(row.Versions, &r.versions); err != nil {
		return nil, err
	}
	for _, digest := range row.Parts {
		r.parts.all = append(r.parts.all, loaded[digest])
	}
	lines := slices.Collect(bytes.Lines(row.States))
	decodeSet := json.UnmarshalFunc(func(text []byte, s *parts.Set) error {
		if text[0] == '[' {
			return r.parts.decode(text, s)
		}
		return decodeInline(text, lines, s)
	})
	var stored storedProgress
	if err := json.Unmarshal(row.Progress, &stored, jsonv1.FormatDurationAsNano(true), json.WithUnmarshalers(decodeSet)); err != nil {
		return nil, err
	}
	r.progress = stored.progress
	if drafted := cmp.Or(stored.Current, stored.Large); drafted != nil {
		r.setDrafted(*drafted)
	}
	r.inline = stored.Current == nil && r.Targets != nil
	for node, t := range r.Targets {
		t.State.Node = node
		r.Targets[node] = t
	}
	return r, nil
}

// encode returns the column progress. It adds to r.parts.
func (r *release) encode() ([]byte, error) {
	stored := storedProgress{progress: r.progress}
	encodeSet := encodeInline
	if !r.inline && r.Targets != nil {
		encodeSet = r.parts.encode
		stored.Current = &draftedProgress{
			Targets: r.Targets, Plan: r.Plan, Inherited: r.Inherited, Failure: r.Failure, Requested: r.Requested, Pushing: r.Pushing,
		}
		stored.setDrafted(forOlderController)
	}
	return json.Marshal(&stored, jsonv1.DefaultOptionsV1(), json.WithMarshalers(json.MarshalFunc(encodeSet)))
}

// encodedRelease has the columns progress and parts. A finished release has neither, and digests is nil if it has not changed.
type encodedRelease struct {
	progress []byte
	digests  []string
}

// encodeAll returns the columns of releases, and stores the parts that are new to them.
func encodeAll(ctx context.Context, tx pgx.Tx, all []*release) ([]encodedRelease, error) {
	encoded := make([]encodedRelease, len(all))
	added := make([][]*parts.Part, len(all))
	err := work.InParallel(runtime.GOMAXPROCS(0), len(all), func(i int) (err error) {
		r := all[i]
		if r.Done() {
			return nil
		}
		stored := len(r.parts.all)
		if encoded[i].progress, err = r.encode(); err != nil {
			return fmt.Errorf("encode release %d: %w", r.ID, err)
		}
		added[i] = r.parts.all[stored:]
		if len(added[i]) > 0 {
			encoded[i].digests = r.parts.digests()
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return encoded, delivery.StoreParts(ctx, tx, slices.Concat(added...))
}
