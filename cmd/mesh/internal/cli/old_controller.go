package cli

import (
	"errors"
	"regexp"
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

// ErrorSubject returns the subject of err if the controller gave that reason for it. For an older controller it infers
// both from the message, which no other code may interpret.
func ErrorSubject(err error, reason string) (subject string, ok bool) {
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

// HasErrorReason reports whether the controller returned an error with the given reason and subject.
func HasErrorReason(err error, reason, subject string) bool {
	got, ok := ErrorSubject(err, reason)
	return ok && got == subject
}

// IsMissingMethod reports whether err is an older controller's response to a call that it does not have.
func IsMissingMethod[In, Out any](err error, call api.Call[In, Out]) bool {
	return isMissingPath(err, call.Path())
}

// isMissingPath is like [IsMissingMethod], given the call's URL path.
func isMissingPath(err error, path string) bool {
	return HasErrorReason(err, api.ReasonUnknownMethod, strings.TrimPrefix(path, apiPathPrefix))
}

// IsUnknownField reports whether err is an older controller's response to a request with the given field.
func IsUnknownField(err error, field string) bool {
	return HasErrorReason(err, api.ReasonUnknownField, "/"+field)
}

// ControllerTooOldError reports a feature that needs a newer controller. alternative may be empty.
func ControllerTooOldError(feature, alternative string) error {
	return &ExitError{
		Code: ExitFailed, Message: "the controller is too old for " + feature,
		Hints: []string{"upgrade the mesh; see docs/operations/upgrade.md", alternative},
	}
}
