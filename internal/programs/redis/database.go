package redis

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/programs/provider"
)

const (
	firstUID  = 40000
	adminUser = "mesh:admin" // no grant has a colon in its user
)

// database is the directory of one database.
type database struct {
	data, name string
	identity
}

type identity struct {
	UID      int    `json:"uid"`
	Password string `json:"password"`
}

func (d database) path(name string) string { return filepath.Join(d.data, "databases", d.name, name) }

// socket does not contain the database's name, because a socket's path has at most 107 bytes.
func (d database) socket() string {
	return filepath.Join(d.data, "sockets", strconv.Itoa(d.UID), "redis.sock")
}

func openDatabase(data, name string) (database, error) {
	d := database{data: data, name: name}
	err := files.ReadJSON(d.path("identity.json"), &d.identity)
	if errors.Is(err, fs.ErrNotExist) {
		err = provider.MissingDatabase(name)
	}
	return d, err
}

func listDatabases(data string) (names []string, err error) {
	found, err := filepath.Glob(database{data: data, name: "*"}.path("identity.json"))
	if err != nil {
		return nil, err
	}
	for _, file := range found {
		names = append(names, filepath.Base(filepath.Dir(file)))
	}
	return names, nil
}

func createDatabase(data, name string) error {
	d := database{data, name, identity{UID: firstUID, Password: rand.Text()}}
	others, err := listDatabases(data)
	if err != nil {
		return err
	}
	for _, name := range others {
		other, err := openDatabase(data, name)
		if err != nil {
			return err
		}
		d.UID = max(d.UID, other.UID+1)
	}
	if err := d.createPrivateDirectory(d.path("live")); err != nil {
		return err
	}
	if err := files.WriteJSON(d.path("identity.json"), d.identity); err != nil {
		return err
	}
	return errors.Join(files.SyncDirectory(filepath.Join(data, "databases")), files.SyncDirectory(data))
}

// createPrivateDirectory creates a directory that only the database's server can enter.
func (d database) createPrivateDirectory(name string) error {
	if err := os.MkdirAll(name, 0o711); err != nil {
		return err
	}
	return errors.Join(os.Chmod(name, 0o700), os.Chown(name, d.UID, d.UID))
}

// The locks of a database, in the order in which they are taken.
const (
	startLock   = "start.lock"   // held while the server starts, and while it must not start
	runningLock = "running.lock" // held by the server's processes
)

func (d database) dial(ctx context.Context) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "unix", d.socket())
}

// administer calls use with the administrator's connection, which is closed when ctx is done.
func (d database) administer(ctx context.Context, use func(adminConn) error) error {
	conn, err := d.dial(ctx)
	if err != nil {
		return fmt.Errorf("the server of database %s is not running: %w", d.name, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	admin := adminConn{conn, bufio.NewReader(conn)}
	if _, err := admin.do("AUTH", adminUser, d.Password); err != nil {
		return err
	}
	return use(admin)
}

func (d database) command(ctx context.Context, command ...string) error {
	return d.administer(ctx, func(admin adminConn) error {
		_, err := admin.do(command...)
		return err
	})
}

// whileStopped stops the server, and keeps it from starting until change has returned.
func (d database) whileStopped(ctx context.Context, change func() error) error {
	start, err := provider.Lock(d.path(startLock))
	if err != nil {
		return err
	}
	defer start.Close()
	_ = d.command(ctx, "SHUTDOWN", "NOSAVE", "FORCE") // success has no reply, and the server may not be running
	running, err := provider.Lock(d.path(runningLock))
	if err != nil {
		return err
	}
	defer running.Close()
	return change()
}
