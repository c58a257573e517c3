package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// installProgramAndBlock copies an executable atomically, then blocks until ctx is done. It blocks because it
// is a container's main process, and the container would be restarted if it exited.
func installProgramAndBlock(ctx context.Context, from, to string) error {
	if err := copyProgram(from, to+".part"); err != nil {
		return err
	}
	if err := os.Rename(to+".part", to); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

func copyProgram(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Sync(), target.Close())
}

// awaitInstall waits until `mesh-buildkit install`, which runs concurrently in a container, has copied
// program into place.
func awaitInstall(ctx context.Context, program string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		_, err := os.Stat(program)
		if !errors.Is(err, os.ErrNotExist) {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("buildkitd was not installed; check the container builder/buildkit-files, which installs it: %w", err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}
