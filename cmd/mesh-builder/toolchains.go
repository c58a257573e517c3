package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
)

// findToolchains returns the available toolchains by language. A missing toolchain is not an error until a
// bundle needs it.
func (o *options) findToolchains(ctx context.Context, b *builder.Builder, log *slog.Logger) (map[string]toolchain.Toolchain, error) {
	found := map[string]toolchain.Toolchain{}
	owner := o.name
	if o.manual { // manual builds (`mesh-builder build`) keep their images and caches separate from the builder service's
		owner += ".hand"
	}
	switch o.toolchain {
	case "host":
		for _, language := range compile.Languages() {
			program, err := toolchain.Find(ctx, language)
			if err != nil { // skip this language; the builder can still build the others
				if !errors.Is(err, toolchain.ErrNotInstalled) {
					log.Warn("toolchain cannot be used", "language", language, "error", err)
				}
				continue
			}
			found[language] = toolchain.Host{
				Language: language, Program: program, Caches: o.cacheDirs(language), Proxy: o.packageRegistryURL(language),
				Private: o.goPrivate, CABundle: o.caBundle, Trusted: o.manual,
			}
		}
		return found, nil
	case "container":
		for language, image := range o.toolchainImages {
			if image == "" {
				continue
			}
			if !slices.Contains(compile.Languages(), language) {
				return nil, &usageError{fmt.Errorf("--toolchain-image: unknown language %q; use one of: %s",
					language, strings.Join(compile.Languages(), ", "))}
			}
			if b.Engine == nil || b.Registry == nil {
				return nil, &usageError{errors.New("--toolchain container needs --engine and --store-credential")}
			}
			found[language] = &toolchain.Container{
				Language: language, Engine: b.Engine, Registry: b.Registry, Owner: owner, Image: image,
				Proxy: o.packageRegistryURL(language), Private: o.goPrivate, CABundle: o.caBundle, Limits: b.Limits, Log: log,
			}
		}
		return found, nil
	}
	return nil, &usageError{fmt.Errorf("invalid --toolchain value %q: use host or container", o.toolchain)}
}

func (o *options) packageRegistryURL(language string) string {
	if language == compile.Go && o.goProxy != "" {
		return o.goProxy
	}
	return o.registries[language]
}

// cacheDirs returns the paths of a language's caches, keyed by cache name. They are normally in the builder's
// working directory. Manual builds (`mesh-builder build`) share caches in the user's cache directory instead.
func (o *options) cacheDirs(language string) map[string]string {
	root := filepath.Join(o.work, builder.Caches)
	if o.manual {
		if dir, err := os.UserCacheDir(); err == nil {
			root = filepath.Join(dir, "mesh-builder")
		}
	}
	dirs := map[string]string{}
	for _, name := range compile.Caches(language) {
		dirs[name] = filepath.Join(root, language, name)
	}
	return dirs
}
