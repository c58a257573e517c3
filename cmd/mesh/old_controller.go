package main

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// apiPathPrefix precedes a method's route in its URL path.
const apiPathPrefix = "/api/mesh/"

// olderErrorMessages lists the messages of controllers that send no [api.Error.Reason]. Each pattern captures the subject.
var olderErrorMessages = []struct {
	code, reason string
	pattern      *regexp.Regexp
}{
	{api.CodeNotFound, api.ReasonUnknownMethod, regexp.MustCompile(`^(?:unknown|there is no) method (?:` + apiPathPrefix + `)?(\S+)$`)},
	{api.CodeInvalidInput, api.ReasonUnknownField, regexp.MustCompile(`^(/\S+): unknown field$`)},
	{api.CodeNotFound, api.ReasonUnknownNode, regexp.MustCompile(`^node (.+) not found$`)},
	{api.CodeNotFound, api.ReasonUnknownNode, regexp.MustCompile(`^there is no node (\S+)$`)},
}

// errorSubject returns the subject of err if the controller gave that reason for it. For an older controller it infers
// both from the message, which no other code may interpret.
func errorSubject(err error, reason string) (subject string, ok bool) {
	var problem *api.Error
	if !errors.As(err, &problem) {
		return "", false
	}
	if problem.Reason == reason {
		return problem.Subject, true
	}
	for _, older := range olderErrorMessages {
		if problem.Reason == "" && older.reason == reason && older.code == problem.Code {
			if match := older.pattern.FindStringSubmatch(problem.Message); match != nil {
				return match[1], true
			}
		}
	}
	return "", false
}

// hasErrorReason reports whether the controller returned an error with the given reason and subject.
func hasErrorReason(err error, reason, subject string) bool {
	got, ok := errorSubject(err, reason)
	return ok && got == subject
}

// isMissingMethod reports whether err is an older controller's response to a call that it does not have.
func isMissingMethod[In, Out any](err error, call api.Call[In, Out]) bool {
	return isMissingPath(err, call.Path())
}

// isMissingPath is like [isMissingMethod], given the call's URL path.
func isMissingPath(err error, path string) bool {
	return hasErrorReason(err, api.ReasonUnknownMethod, strings.TrimPrefix(path, apiPathPrefix))
}

// isUnknownField reports whether err is an older controller's response to a request with the given field.
func isUnknownField(err error, field string) bool {
	return hasErrorReason(err, api.ReasonUnknownField, "/"+field)
}

// controllerTooOldError reports a feature that needs a newer controller. alternative may be empty.
func controllerTooOldError(feature, alternative string) error {
	return &exitError{
		code: exitFailed, message: "the controller is too old for " + feature,
		hints: []string{"upgrade the mesh; see docs/operations/upgrade.md", alternative},
	}
}

// inferHealth approximates the verdict on a module for a controller that sends none.
func inferHealth(status api.Status, m api.ModuleStatus) api.ModuleHealth {
	verdict := func(state, summary string) api.ModuleHealth {
		return api.ModuleHealth{Module: m.Module, State: state, Summary: summary, Next: "mesh why " + m.Module}
	}
	replicas := replicasOf(status, m.Module)
	if replicas.Stopped {
		return verdict(api.ModuleStopped, "stopped")
	}
	if m.State != api.ModuleOK {
		return verdict(m.State, sourceNote(m))
	}
	for _, node := range status.Nodes {
		switch on := node.On(m.Module); {
		case on == nil || !slices.Contains(m.Nodes, node.Name):
		case node.State == api.NodeSilent || node.State == api.NodeNeverHeard || node.State == api.NodeCloned:
			return verdict(api.ModuleUnknown, node.Name+" is "+node.State)
		case on.State == api.NodeModuleFailing || on.State == api.NodeModuleBlocked:
			return verdict(on.State, on.State+" on "+node.Name)
		case on.State != api.NodeModuleRunning && api.ApplyFailed(node.State):
			return verdict(node.State, "the last push failed on "+node.Name)
		case on.State != api.NodeModuleRunning:
			return verdict(api.ModulePending, "not applied on "+node.Name+" yet")
		}
	}
	if replicas.Ready < replicas.Wanted {
		return verdict(api.ModuleDegraded, pluralize(replicas.Wanted-replicas.Ready, "replica")+" not ready")
	}
	return api.ModuleHealth{Module: m.Module, State: api.ModuleOK}
}
