package dashboard

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// submissions makes a repeated form return the result of the first. API idempotency keys cannot do this,
// because starting a release does not accept one and a restart consists of several calls.
type submissions struct {
	results sync.Map // from submissionKey to func() (outcome, error)
}

// outcome is the result of a plan's apply or issue.
type outcome struct {
	location string
	issued   *issued
}

// submissionKey is a hash, because the browser chooses the length of a form's URL and token.
type submissionKey [sha256.Size]byte

func newSubmissionKey(operator, url, token string) submissionKey {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q", operator, url, token))
}

// submissionRetention is how long a form is remembered after its action has ended.
const submissionRetention = time.Hour

// issuedRetention is how long a new credential stays in memory, for the second request of a double click.
const issuedRetention = 10 * time.Second

var errAlreadyIssued = &api.Error{Code: api.CodeUnsupported, Message: "this credential was already shown", Remedy: "repeat the action from its start"}

func (s *submissions) once(key submissionKey, apply func() (outcome, error)) (outcome, error) {
	stored, repeated := s.results.LoadOrStore(key, sync.OnceValues(apply))
	result, err := stored.(func() (outcome, error))()
	switch {
	case repeated:
	case errors.Is(err, errStalePlan) || api.HasCode(err, api.CodeForbidden) || api.HasCode(err, api.CodeNotFound) || api.HasCode(err, api.CodeInvalidInput):
		s.results.Delete(key) // nothing changed, and refused forms must not fill the memory
	case result.issued != nil:
		time.AfterFunc(issuedRetention, func() { s.results.Store(key, func() (outcome, error) { return outcome{}, errAlreadyIssued }) })
		fallthrough
	default:
		time.AfterFunc(submissionRetention, func() { s.results.Delete(key) })
	}
	return result, err
}
