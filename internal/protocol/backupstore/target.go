package backupstore

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/mesh-control/mesh/internal/data/restic"
)

const maxLocationBytes = 1024

// meshModule takes the place of a module's name for the mesh's own backups.
const meshModule = "_mesh"

// Target is a place for backups. It contains one restic repository for each module.
type Target struct {
	Location  string // a directory, or an S3 URL
	AccessKey string
	SecretKey string
	Region    string
	CA        string // PEM; empty for the machine's public CAs
}

// IsDirectory reports whether a target's location is a directory rather than an S3 bucket.
func IsDirectory(location string) bool {
	return strings.HasPrefix(location, "/") || filepath.IsAbs(location)
}

// CheckTarget validates a target without contacting it.
func CheckTarget(target Target) error {
	const expected = "use an absolute directory such as /mnt/backups, or an S3 URL such as https://s3.example.com/BUCKET"
	if len(target.Location) > maxLocationBytes || strings.ContainsFunc(target.Location+target.AccessKey+target.SecretKey+target.Region, unicode.IsControl) {
		return fmt.Errorf("the backup target is longer than %d bytes, or contains a control character", maxLocationBytes)
	}
	if IsDirectory(target.Location) {
		if target != (Target{Location: target.Location}) {
			return errors.New("a directory takes no S3 credentials, region or CA")
		}
		return nil
	}
	// These errors omit the location, which may contain a password.
	switch u, err := url.Parse(target.Location); {
	case err != nil || (u.Scheme != "https" && u.Scheme != "http") || u.Host == "":
		return errors.New("invalid backup target: " + expected)
	case strings.Trim(u.Path, "/") == "":
		return errors.New("invalid backup target: " + expected + suggestPathStyle(u))
	case u.User != nil || strings.ContainsAny(target.Location, "?#"):
		return errors.New("the S3 URL must have no user, password or query; use --s3-credentials-file and --s3-region")
	case target.AccessKey == "" || target.SecretKey == "":
		return errors.New("an S3 target requires an access key and a secret key; use --s3-credentials-file")
	case target.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(target.CA)):
		return errors.New("the CA of the S3 target contains no PEM certificate")
	}
	return nil
}

// suggestPathStyle corrects a URL of the form https://BUCKET.HOST, which providers' consoles show.
func suggestPathStyle(u *url.URL) string {
	end := max(strings.Index(u.Host, "."), strings.LastIndex(u.Host, ".s3.")) // a bucket's name can contain dots
	if net.ParseIP(u.Hostname()) != nil || strings.Count(u.Host, ".") < 2 || u.Host[:end] == "s3" {
		return ""
	}
	return fmt.Sprintf("; if %[1]s is the bucket, that is %[2]s://%[3]s/%[1]s", u.Host[:end], u.Scheme, u.Host[end+1:])
}

// Password derives the password of a module's repository from the target's secret. It reveals neither the secret nor
// any other module's password.
func Password(secret, module string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte("mesh-restic/1\x00" + module))
	return hex.EncodeToString(mac.Sum(nil))
}

// repositoryPath returns the path of a module's repository within a target.
func repositoryPath(module string) string {
	if module == meshModule {
		return "/mesh"
	}
	return "/modules/" + module
}

// Open returns the store of a module's backups. cacheDir may be empty.
func Open(target Target, module, password, cacheDir string) Store {
	location := strings.TrimRight(target.Location, "/") + repositoryPath(module)
	repository := restic.Repository{
		Location: location, Password: password, CA: target.CA, CacheDir: cacheDir,
		Probe: func(ctx context.Context) error { return probeRepository(ctx, target, location) },
	}
	if !IsDirectory(target.Location) {
		repository.Location = "s3:" + repository.Location
		repository.Env = []string{"AWS_ACCESS_KEY_ID=" + target.AccessKey, "AWS_SECRET_ACCESS_KEY=" + target.SecretKey, "AWS_DEFAULT_REGION=" + target.Region}
	}
	return Store{Repository: repository, target: target}
}

// CheckMounted returns an error if a directory target is missing, or if it should have been prepared and has not. Restic
// would otherwise fill the disk beneath an empty mount point, where no other node finds the backups.
func CheckMounted(target Target, prepared bool) error {
	if !IsDirectory(target.Location) {
		return nil
	}
	if isInPreparedTarget(target.Location) {
		return nil // restic creates the directory for the new key
	}
	if _, err := os.Stat(target.Location); err != nil && !prepared {
		return fmt.Errorf("open the backup target: %w; create or mount the directory on this node", err)
	}
	if _, err := os.Stat(target.Location + repositoryPath(meshModule) + "/config"); err != nil && prepared {
		return fmt.Errorf("%s is not the mesh's backup target: %w; mount the same shared directory on every node with data, or use S3", target.Location, err)
	}
	return nil
}
