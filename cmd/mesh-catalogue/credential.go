package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// readDatabaseURL reads a file that contains a JSON credential or a postgres:// URL. Its errors never quote
// the file's content.
func readDatabaseURL(path string) (string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("read database credential: %w", err)
	}
	text := strings.TrimSpace(string(data))
	if strings.HasPrefix(text, "postgres://") || strings.HasPrefix(text, "postgresql://") {
		return text, nil
	}
	var credential schema.Credential
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&credential); err != nil {
		return "", fmt.Errorf("read database credential %s: neither a postgres:// URL nor a JSON credential", path)
	}
	address, err := postgresURLFromCredential(credential)
	if err != nil {
		return "", fmt.Errorf("read database credential %s: %w", path, err)
	}
	return address, nil
}

func postgresURLFromCredential(c schema.Credential) (string, error) {
	if c.URL != "" {
		return c.URL, nil
	}
	if c.Host == "" || c.User == "" {
		return "", errors.New("the database credential must have either a url, or both a host and a user")
	}
	if c.Port == 0 {
		c.Port = 5432
	}
	if c.Database == "" {
		c.Database = "mesh"
	}
	u := url.URL{
		Scheme: "postgres",
		User:   url.UserPassword(c.User, c.Password),
		Host:   net.JoinHostPort(c.Host, strconv.Itoa(c.Port)),
		Path:   "/" + c.Database,
	}
	if c.CA != "" {
		file, err := writeCAFile(c.CA)
		if err != nil {
			return "", err
		}
		u.RawQuery = url.Values{"sslmode": {"verify-full"}, "sslrootcert": {file}}.Encode()
	}
	return u.String(), nil
}

// writeCAFile writes the CA certificate to a temporary file and returns its path, because the PostgreSQL
// driver's sslrootcert option takes a path. The name is a hash of the content, so restarts reuse the file.
func writeCAFile(pem string) (string, error) {
	file := filepath.Join(os.TempDir(), fmt.Sprintf("mesh-catalogue-ca-%x.pem", sha256.Sum256([]byte(pem))))
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return "", fmt.Errorf("write the database CA certificate: %w", err)
	}
	if err := os.WriteFile(file, []byte(pem), 0o600); err != nil {
		return "", fmt.Errorf("write the database CA certificate: %w", err)
	}
	return file, nil
}
