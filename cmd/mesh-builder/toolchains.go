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

// toolchains gives this builder's, by language. One that is not there is missing from the map,
// and bundles of its language will say so.
func (o *options) toolchains(ctx context.Context, b *builder.Builder, log *slog.Logger) (map[string]toolchain.Toolchain, error) {
	found := map[string]toolchain.Toolchain{}
	owner := o.name
	if o.byHand { // all of them share images and caches, and none with the builder of the node
		owner += ".hand"
	}
	switch o.toolchain {
	case "host":
		for _, language := range compile.Languages() {
			program, err := toolchain.Find(ctx, language)
			if err != nil { // the others serve all the same
				if !errors.Is(err, toolchain.ErrNotInstalled) {
					log.Warn("toolchain cannot be used", "language", language, "error", err)
				}
				continue
			}
			found[language] = toolchain.Host{
				Language: language, Program: program, Caches: o.caches(language), Proxy: o.proxy(language), Private: o.goPrivate, CABundle: o.caBundle, Trusted: o.byHand,
			}
		}
		return found, nil
	case "container":
		for language, image := range o.toolchainImages {
			if image == "" {
				continue
			}
			if !slices.Contains(compile.Languages(), language) {
				return nil, &usageError{fmt.Errorf("--toolchain-image: no language %q; there are %s", language, strings.Join(compile.Languages(), ", "))}
			}
			if b.Engine == nil || b.Registry == nil {
				return nil, &usageError{errors.New("--toolchain container needs --engine and --store-credential")}
			}
			found[language] = &toolchain.Container{
				Language: language, Engine: b.Engine, Registry: b.Registry, Owner: owner, Image: image, Work: filepath.Join(o.work, builder.Builds),
				Proxy: o.proxy(language), Private: o.goPrivate, CABundle: o.caBundle, Limits: o.limits, Log: log,
			}
		}
		return found, nil
	}
	return nil, &usageError{fmt.Errorf("--toolchain %q is neither host nor container", o.toolchain)}
}

func (o *options) proxy(language string) string {
	if language == compile.Go && o.goProxy != "" {
		return o.goProxy
	}
	return o.registries[language]
}

// caches of a language lie in the working directory; those of builds by hand, which share them and
// not their working directories, in the user's cache.
func (o *options) caches(language string) map[string]string {
	root := filepath.Join(o.work, builder.Caches)
	if o.byHand {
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
