package carried

import (
	"context"
	"fmt"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// Ruby assembles a substitute for the official Ruby image from Debian's Ruby and Bundler. It has no compiler.
func Ruby(ctx context.Context, cache string) (Image, error) {
	if err := checkInstalled("/usr/bin/bundle", "ruby-bundler"); err != nil {
		return Image{}, fmt.Errorf("assemble image for Ruby: %w", err)
	}
	version, err := commandOutput(ctx, "/usr/bin/ruby", "-e", "print RUBY_VERSION")
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for Ruby: %w", err)
	}
	key, err := System{}.packagesKey(ctx)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for Ruby: %w", err)
	}
	return cachedImage(cache, "ruby", key, "docker.io/library/ruby:"+strings.TrimSpace(version), func(dir string) error {
		t := System{}.newMinimalRootFS()
		if err := t.addDebianPackages(ctx, "ruby", "ruby-bundler"); err != nil {
			return err
		}
		if err := t.addShell(ctx); err != nil {
			return err
		}
		return writeImageLayout(dir, t, v1.Config{Env: []string{"PATH=/usr/local/bundle/bin:/usr/bin:/bin", "GEM_HOME=/usr/local/bundle"}})
	})
}
