package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/mesh-control/mesh/internal/input"
)

// MaxSecretBytes limits the size of a user-supplied secret.
const MaxSecretBytes = 64 << 10

// ReadSecretValue reads a secret from a file or pipe, or from standard input if file is empty.
func (a *App) ReadSecretValue(ctx context.Context, file string) ([]byte, error) {
	value, err := ReadWithTimeout(ctx, a, "the value from "+cmp.Or(file, "standard input"), func() ([]byte, error) {
		reader := a.Stdin
		if file != "" {
			opened, err := os.Open(file)
			if err != nil {
				return nil, err
			}
			defer opened.Close()
			reader = opened
		}
		return io.ReadAll(io.LimitReader(reader, MaxSecretBytes+1))
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the secret value: %w", err)
	case len(value) == 0:
		return nil, UsageError("the secret value is empty; provide it on standard input or in a file")
	case len(value) > MaxSecretBytes:
		return nil, UsageError("the secret value is larger than %d KiB", MaxSecretBytes>>10)
	}
	return value, nil
}

// ReadWithTimeout waits for the read callback, which may block forever on a terminal or pipe. It gives up
// when ctx is cancelled or --timeout expires. The callback then keeps running in the background, so it must
// not write to shared state.
func ReadWithTimeout[T any](ctx context.Context, a *App, description string, read func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	var value T
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		value, err = read()
	}()
	select {
	case <-done:
		return value, err
	case <-ctx.Done():
		var none T
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return none, &ExitError{Code: ExitTimeout, Message: "timed out waiting for " + description + "; nothing was changed"}
		}
		return none, ctx.Err()
	}
}

// ReadPassword is like ReadSecretValue, but prompts without echo on a terminal.
func (a *App) ReadPassword(ctx context.Context, file string) ([]byte, error) {
	if file != "" || !a.IsInteractive() {
		return a.ReadSecretValue(ctx, file)
	}
	return a.PromptSecret(ctx, "password")
}

// PromptSecret reads a line from the terminal without echo.
func (a *App) PromptSecret(ctx context.Context, name string) ([]byte, error) {
	fd := int(a.Stdin.(*os.File).Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return nil, err
	}
	defer func() { _ = term.Restore(fd, state) }() // restore terminal echo even if the prompt is interrupted
	fmt.Fprint(a.Stderr, name+": ")
	defer fmt.Fprintln(a.Stderr)
	return ReadWithTimeout(ctx, a, "the "+name, func() ([]byte, error) { return term.ReadPassword(fd) })
}

// ReadSecretFile reads a secret from a file; "-" is standard input.
func (a *App) ReadSecretFile(ctx context.Context, file string) ([]byte, error) {
	if file == "-" {
		file = ""
	}
	return a.ReadSecretValue(ctx, file)
}

// ReadSecretLine reads a secret and trims trailing newlines.
func (a *App) ReadSecretLine(ctx context.Context, file string) (string, error) {
	value, err := a.ReadSecretFile(ctx, file)
	if err != nil {
		return "", err
	}
	return strings.TrimRight(string(value), "\r\n"), nil
}

// ReadSmallFile reads a file of at most 64 KiB within --timeout.
func (a *App) ReadSmallFile(ctx context.Context, name string) ([]byte, error) {
	const limit = 64 << 10
	return ReadWithTimeout(ctx, a, name, func() ([]byte, error) { return input.ReadFile(name, limit) })
}
