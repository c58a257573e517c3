package source

import (
	"context"
	"errors"
	"fmt"
	"go/version"
	"os/exec"
	"strings"
)

// minimumGo is the version in Mesh's go.mod.
const minimumGo = "go1.27.0"

// RemedyGo is the hint for an error of [CheckGo]. Debian's package golang is too old.
const RemedyGo = "install " + minimumGo + " or later from https://go.dev/dl/, or use Mesh's packages, which need no Go"

// CheckGo checks that the go command, when run in dir, can compile Mesh. In a checkout, it may switch to a newer toolchain by itself.
func CheckGo(ctx context.Context, dir string) error {
	cmd := exec.CommandContext(ctx, "go", "env", "GOVERSION")
	cmd.Dir = dir
	out, err := cmd.Output()
	var exit *exec.ExitError
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return errors.New("go is not installed")
	case errors.As(err, &exit):
		return fmt.Errorf("%s cannot compile Mesh: %s", cmd.Path, strings.TrimSpace(string(exit.Stderr)))
	case err != nil:
		return fmt.Errorf("run go env: %w", err)
	}
	// A development build's version is not valid, and cannot be compared.
	if found, _, _ := strings.Cut(strings.TrimSpace(string(out)), " "); version.IsValid(found) && version.Compare(found, minimumGo) < 0 {
		return fmt.Errorf("%s is %s, which is too old to compile Mesh", cmd.Path, found)
	}
	return nil
}
