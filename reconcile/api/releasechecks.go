package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Refusal returns the error for a plan that cannot start, or nil. Each line of its remedy is a hint.
func (p ReleasePlan) Refusal() *Error {
	if len(p.Blocked) == 0 {
		return nil
	}
	var messages, hints []string
	for _, b := range p.Blocked {
		if b.Set != "" && b.Module == p.Module && p.Kind == ReleaseDeploy && p.Placed != nil { // the assignment was not stored
			b.Remedy = "mesh deploy " + p.Module + " --set " + b.Set
		}
		if !slices.Contains(messages, b.Message) { // every node may have the same problem
			messages, hints = append(messages, b.Message), append(hints, b.Remedy)
		}
	}
	return &Error{Code: CodeBlocked, Message: p.Module + " is held back: " + strings.Join(messages, "; "), Remedy: strings.Join(slices.Compact(hints), "\n")}
}

// CheckStartable returns err if the plan is blocked, or if it is meant to run the module and no replica has a node. If a replica
// only waits for its start time, it returns delayed instead: the request is worth storing, but will not make the module run.
func (p ReleasePlan) CheckStartable(ctx context.Context, client Caller, in ReleaseIn) (delayed *Error, err error) {
	if refusal := p.Refusal(); refusal != nil {
		return nil, refusal
	}
	starts := in.Stopped != nil && !*in.Stopped
	onlyRemoves := p.Placed == nil && len(p.Steps) > 0
	deploys := p.Kind == ReleaseDeploy && !onlyRemoves
	if len(p.Nodes) > 0 || (!starts && !deploys) {
		return nil, nil
	}
	var replicas []Reservation
	if p.Placed != nil {
		if replicas = p.Placed.Reservations; len(replicas) == 0 { // the operator asked for none
			return nil, nil
		}
	} else {
		list, err := ReservationList.Do(ctx, client, ReservationListIn{Module: in.Module})
		if err != nil && !HasCode(err, CodeForbidden) {
			return nil, err
		}
		replicas = list.Reservations
	}
	refusal := Blocked{Message: "it is not assigned to any node", Remedy: "mesh deploy " + in.Module + " --replicas 1"}
	for _, replica := range replicas {
		if from := replica.Wanted.From; replica.State == ReservationBooked && !from.IsZero() {
			return &Error{
				Code: CodeBlocked, Message: fmt.Sprintf("%s does not run yet: its replica starts at %s", in.Module, from.UTC().Format(time.RFC3339)),
				Remedy: "run mesh deploy " + in.Module + " after that time",
			}, nil
		}
		refusal = Blocked{Message: cmp.Or(replica.Reason, refusal.Message), Remedy: "mesh place " + in.Module + " --explain"}
	}
	p.Blocked = []Blocked{refusal}
	return nil, p.Refusal()
}

// CompletePlacement returns the placement change for a release, or nil if none is needed. A module that runs nowhere gets
// the default placement. A requested change applies to the pool and tenant of the existing replicas.
func CompletePlacement(ctx context.Context, client Caller, module string, place *PlaceIn) (*PlaceIn, error) {
	assignments, err := AssignmentList.Do(ctx, client, None{})
	if HasCode(err, CodeForbidden) { // the operator's role is limited to some modules
		return place, nil
	}
	if err != nil {
		return nil, err
	}
	assigned := slices.IndexFunc(assignments.Assignments, func(a Assignment) bool { return a.Module == module })
	if (place == nil && assigned >= 0) || (place != nil && place.Pool != "") {
		return place, nil
	}
	list, err := ReservationList.Do(ctx, client, ReservationListIn{Module: module})
	switch {
	case err != nil:
		return nil, err
	case len(list.Reservations) == 0 && assigned >= 0:
		node := assignments.Assignments[assigned].Node
		return nil, &Error{
			Code: CodeConflict, Message: module + " is assigned to " + node + " directly, so it has no placement to change",
			Remedy: fmt.Sprintf("change its nodes or settings with mesh assign %s --node NODE, then run mesh deploy %[1]s\n"+
				"to let the scheduler choose the nodes, first run mesh unassign %[1]s --node %s", module, node),
		}
	case len(list.Reservations) == 0 && place == nil:
		return &PlaceIn{Module: module}, nil
	case len(list.Reservations) == 0 || place == nil:
		return place, nil
	}
	return place, inheritPool(place, list.Reservations)
}

func inheritPool(place *PlaceIn, replicas []Reservation) error {
	var pools []string
	for _, replica := range replicas {
		if !slices.Contains(pools, replica.Wanted.Pool) {
			pools = append(pools, replica.Wanted.Pool)
		}
	}
	if len(pools) > 1 {
		return &Error{Code: CodeInvalidInput, Message: fmt.Sprintf("%s has replicas in the pools %s: choose one with --pool", place.Module, strings.Join(pools, ", "))}
	}
	place.Pool = pools[0]
	if place.Tenant == "" {
		place.Tenant = replicas[0].Wanted.Tenant
	}
	return nil
}
