// Package labtest shares one lab between the tests of a binary. The lab starts on first use and is removed
// after the last test.
package labtest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// Shared holds the lab that all tests in one test binary use.
type Shared struct {
	Lab         *lab.Lab     // nil until the lab exists
	KeepRunning bool         // do not remove the lab after the tests
	Output      bytes.Buffer // output of the setup

	once sync.Once
	err  error
}

// Main runs the tests and then removes the lab, if one was started.
func (s *Shared) Main(m *testing.M) { Main(m, s) }

// Main runs the tests of a binary that has several labs, and then removes those that were started.
func Main(m *testing.M, labs ...*Shared) { testenv.Run(cleanupRunner{m, labs}) }

type cleanupRunner struct {
	*testing.M
	labs []*Shared
}

func (e cleanupRunner) Run() int {
	code := e.M.Run()
	for _, s := range e.labs {
		if s.Lab == nil || s.KeepRunning {
			continue
		}
		if err := s.Lab.Down(context.Background()); err != nil {
			fmt.Fprintln(os.Stderr, "remove lab:", err)
			code = max(code, 1)
		}
	}
	return code
}

// SkipIfUnavailable skips a test under -short, in a plain go test, and without the privileges for a lab.
func SkipIfUnavailable(t testing.TB) {
	t.Helper()
	if !testenv.SelectedByName() {
		t.Skip("a lab takes minutes; make test-long starts one")
	}
	testenv.RequirePrivileges(t)
}

// Require calls [SkipIfUnavailable], runs setUp once per test binary, and fails the test if setUp returned an error.
func (s *Shared) Require(t testing.TB, timeout time.Duration, setUp func(context.Context) error) {
	t.Helper()
	SkipIfUnavailable(t)
	s.once.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		s.err = setUp(ctx)
	})
	if s.err != nil {
		t.Fatalf("set up lab: %v\n%s", s.err, &s.Output)
	}
}
