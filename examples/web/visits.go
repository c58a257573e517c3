package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// credential is the content of the file in which Mesh passes the database's connection details to this
// module.
type credential struct {
	URL      string `json:"url"`
	Host     string `json:"host"`
	Port     int    `json:"port"`
	User     string `json:"user"`
	Password string `json:"password"`
	Database string `json:"database"`
}

// visitCounter counts page views over one database connection. It rereads the credential on each reconnect, because
// Mesh may have rotated it.
type visitCounter struct {
	file string

	mu   sync.Mutex
	conn *pgx.Conn
}

const queryTimeout = 3 * time.Second

func newVisitCounter(credentialFile string) (*visitCounter, error) {
	v := &visitCounter{file: credentialFile}
	_, err := v.readCredential()
	return v, err
}

func (v *visitCounter) readCredential() (credential, error) {
	var c credential
	text, err := os.ReadFile(v.file)
	if err != nil {
		return c, err
	}
	if err := json.Unmarshal(text, &c); err != nil {
		return c, errors.New("the database credential file is not valid JSON")
	}
	if c.Database == "" {
		c.Database = c.User
	}
	return c, nil
}

func (c credential) connectionURL() string {
	if c.URL != "" {
		return c.URL
	}
	u := url.URL{
		Scheme: "postgres", User: url.UserPassword(c.User, c.Password),
		Host: net.JoinHostPort(c.Host, strconv.Itoa(c.Port)), Path: "/" + c.Database,
	}
	return u.String()
}

func (v *visitCounter) databaseName() string {
	c, _ := v.readCredential()
	return c.Database
}

// recordVisit stores a visit and returns its number.
func (v *visitCounter) recordVisit(ctx context.Context) (n int64, err error) {
	err = v.queryInt(ctx, "INSERT INTO visits DEFAULT VALUES RETURNING id", &n)
	return n, err
}

// checkHealth verifies that the database can be queried.
func (v *visitCounter) checkHealth(ctx context.Context) error {
	var n int64
	return v.queryInt(ctx, "SELECT count(*) FROM visits", &n)
}

func (v *visitCounter) queryInt(ctx context.Context, sql string, into *int64) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	v.mu.Lock()
	defer v.mu.Unlock()
	conn, err := v.ensureConnected(ctx)
	if err != nil {
		return err
	}
	if err := conn.QueryRow(ctx, sql).Scan(into); err != nil {
		_ = conn.Close(context.WithoutCancel(ctx))
		v.conn = nil
		return fmt.Errorf("query database: %w", err)
	}
	return nil
}

func (v *visitCounter) ensureConnected(ctx context.Context) (*pgx.Conn, error) {
	if v.conn != nil {
		return v.conn, nil
	}
	c, err := v.readCredential()
	if err != nil {
		return nil, err
	}
	conn, err := pgx.Connect(ctx, c.connectionURL())
	if err != nil {
		return nil, fmt.Errorf("cannot connect to the database at %s:%d", c.Host, c.Port) // omit the driver's error, which contains the user name
	}
	if _, err := conn.Exec(ctx, "CREATE TABLE IF NOT EXISTS visits (id bigserial PRIMARY KEY, at timestamptz NOT NULL DEFAULT now())"); err != nil {
		_ = conn.Close(context.WithoutCancel(ctx))
		return nil, fmt.Errorf("create visits table: %w", err)
	}
	v.conn = conn
	return conn, nil
}

func (v *visitCounter) close() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.conn != nil {
		_ = v.conn.Close(context.Background())
	}
}
