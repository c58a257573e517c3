package carried

import (
	"context"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

const (
	clusterModule = "postgres-cluster"
	etcdProgram   = "/usr/bin/etcd"
)

// hasClusterPackages reports whether patroni, etcd-server and python3-etcd are installed.
func (s System) hasClusterPackages() bool {
	return !slices.ContainsFunc([]string{"/usr/bin/patroni", etcdProgram, "/usr/lib/python3/dist-packages/etcd"}, func(name string) bool { return !s.has(name) })
}

// PostgresCluster assembles the base image of the module postgres-cluster: that of [System.Postgres], with Patroni and etcd.
func (s System) PostgresCluster(ctx context.Context, cache string) (Image, error) {
	bin, err := s.postgresBin()
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for %s: %w", clusterModule, err)
	}
	key, err := s.packagesKey(ctx)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for %s: %w", clusterModule, err)
	}
	major := filepath.Base(filepath.Dir(bin))
	return cachedImage(cache, clusterModule, key, path.Join(localHost, clusterModule)+":"+major, func(dir string) error {
		t, err := s.postgresImageFiles(ctx, major)
		if err != nil {
			return err
		}
		if err := t.addDebianPackages(ctx, "patroni", "python3-etcd"); err != nil {
			return err
		}
		t.addPythonBytecode(strings.TrimPrefix(t.entries["usr/bin/python3"].link, "python"))
		if err := t.addLocalFile(etcdProgram); err != nil { // its package depends on tools that only its installation needs
			return err
		}
		if err := t.addSharedLibraries(ctx, []string{etcdProgram}); err != nil {
			return err
		}
		return writeImageLayout(dir, t, v1.Config{Env: []string{"PATH=" + bin + ":/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8"}})
	})
}
