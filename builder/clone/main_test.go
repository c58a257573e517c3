package clone_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) {
	testenv.RunChildIfRequested(map[string]func(args ...string) error{"clone": cloneAndPack})
	testenv.Run(m)
}

// cloneAndPack clones the repository args[0] into the directory args[1], and packs its files as a tar.
func cloneAndPack(args ...string) error {
	c, err := clone.Get(context.Background(), clone.Request{Repository: args[0], Directory: args[1]})
	if err != nil {
		return err
	}
	defer c.Close()
	entries, err := c.Entries("")
	if err != nil {
		return err
	}
	digest := sha256.New()
	if err := archive.Pack(digest, entries); err != nil {
		return err
	}
	fmt.Printf("%d files, sha256:%x\n", len(entries), digest.Sum(nil))
	return nil
}
