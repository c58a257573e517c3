// Package auditsinks is the extension that forwards audit records to external sinks. It is registered only if
// a sink is configured. Each sink receives every record in order and at least once; duplicates can occur
// after a controller restart.
package auditsinks

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// Extension returns the extension that forwards audit records to the given sinks.
func Extension(sinks map[string]extension.AuditSinkFunc) extension.Extension {
	return extension.Extension{
		Name: "audit-sinks",
		Reconcilers: []extension.Reconciler{extension.Feeder("audit-sinks", extension.Periodic{Key: "tick", Every: 5 * time.Second}, sinks,
			extension.ReadAudit, func(r extension.AuditRecord) extension.Cursor { return r.Cursor })},
	}
}

// Parse returns the sink for an absolute file path or an HTTP(S) URL.
func Parse(text string) (extension.Part, error) {
	u, err := url.Parse(text)
	switch {
	case err == nil && (u.Scheme == "https" || u.Scheme == "http") && u.Host != "":
		return HTTP(text), nil
	case filepath.IsAbs(text):
		return File(text), nil
	}
	return extension.Part{}, fmt.Errorf("%q is neither an absolute file path nor an http(s) URL", text)
}

// File returns a sink that appends records to a file as newline-delimited JSON.
func File(path string) extension.Part {
	return extension.AuditSink("file:"+path, "1", func(_ context.Context, records []extension.AuditRecord) error {
		file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		_, err = file.Write(encodeJSONLines(records))
		if err == nil {
			err = file.Sync()
		}
		return errors.Join(err, file.Close())
	})
}

// HTTP returns a sink that posts records to a URL as newline-delimited JSON.
func HTTP(address string) extension.Part {
	return extension.AuditSink(address, "1", func(ctx context.Context, records []extension.AuditRecord) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(encodeJSONLines(records)))
		if err != nil {
			return err
		}
		request.Header.Set("Content-Type", "application/x-ndjson")
		return extension.Post(request)
	})
}

func encodeJSONLines(records []extension.AuditRecord) []byte {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	for _, record := range records {
		_ = encoder.Encode(record) // cannot fail for this type
	}
	return out.Bytes()
}
