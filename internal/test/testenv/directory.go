package testenv

import (
	"os"

	"golang.org/x/sys/unix"
)

const (
	sharedMemory    = "/dev/shm"
	minSharedMemory = 3 << 30 // use /dev/shm only if it has at least this many bytes free
)

// tempDir creates a temporary directory that is removed after the tests.
func (p *serverPool) tempDir(name string) (string, error) {
	return p.tempDirIn("", name)
}

// tempDirInMemory is like tempDir, but uses tmpfs if there is room. That speeds up RabbitMQ, which syncs
// every message to disk, and PostgreSQL, which copies hundreds of files per test database. Benchmarks always
// use the disk.
func (p *serverPool) tempDirInMemory(name string) (string, error) {
	var fs unix.Statfs_t
	err := unix.Statfs(sharedMemory, &fs)
	if err != nil || fs.Flags&(unix.ST_NOEXEC|unix.ST_RDONLY) != 0 || fs.Bavail*uint64(fs.Bsize) < minSharedMemory || isBenchmarkRun() {
		return p.tempDir(name)
	}
	return p.tempDirIn(sharedMemory, name)
}

func isBenchmarkRun() bool { return testFlag("bench") != "" }

func (p *serverPool) tempDirIn(parent, name string) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.roots[parent] == "" {
		root, err := os.MkdirTemp(parent, "mesh-test-")
		if err != nil {
			return "", err
		}
		p.roots[parent] = root
		// Servers that run under other accounts must be able to reach their directories.
		if err := os.Chmod(root, 0o711); err != nil {
			return "", err
		}
	}
	return os.MkdirTemp(p.roots[parent], name+"-")
}
