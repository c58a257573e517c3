package refplan

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/refread"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// readRef has the catalogue read a ref. The result also has the modules whose present source is not built yet.
func readRef(ctx context.Context, c *extension.Context, url, ref string, modules []api.ModuleStatus) (none refread.Result, _ error) {
	var unbuilt []string
	for _, m := range modules {
		if m.Repository == url && m.Environment == "" && len(m.Reasons) > 0 {
			unbuilt = append(unbuilt, m.Path)
		}
	}
	read, err := StartRead(ctx, c.Store, url, ref, unbuilt)
	if err != nil {
		return none, err
	}
	defer read.Forget(ctx, c.Store)
	wait, stop := c.Linger(ctx, refread.Timeout)
	defer stop()
	for started := time.Now(); backoff.Sleep(wait, min(5*time.Millisecond+time.Since(started)/20, time.Second)); {
		result, err := read.Result(ctx, c.Store)
		if err != nil {
			return none, err
		}
		if result != nil {
			return *result, nil
		}
	}
	return none, ReadTimeoutError()
}

// Read is a request that the catalogue read a ref. It can be stored as JSON.
type Read struct {
	ID  string `json:"id"`
	URL string `json:"url"`
	Ref string `json:"ref"`
}

// StartRead asks the catalogue to read a ref, and to report the modules in the directories even if they are unchanged.
func StartRead(ctx context.Context, q extension.Queryer, url, ref string, directories []string) (Read, error) {
	read := Read{URL: url, Ref: ref}
	if err := q.QueryRow(ctx, `SELECT catalogue.request_read_ref($1, $2, $3)`, url, ref, directories).Scan(&read.ID); err != nil {
		return read, fmt.Errorf("ask the catalogue to read %s: %w", ref, err)
	}
	return read, nil
}

// ReadResult returns nil until the catalogue has answered the request with that ID. The result may have an error.
func ReadResult(ctx context.Context, q extension.Queryer, id string) (result *refread.Result, _ error) {
	var body []byte
	if err := q.QueryRow(ctx, `SELECT coalesce((SELECT result FROM catalogue.ref_reads WHERE id = $1), 'null')`, id).Scan(&body); err != nil {
		return nil, fmt.Errorf("wait for the catalogue to read the ref: %w", err)
	}
	if err := json.Unmarshal(body, &result); err != nil {
		return nil, fmt.Errorf("decode the catalogue's result for read %s: %w", id, err)
	}
	return result, nil
}

// Result returns nil until the catalogue has read the ref.
func (r Read) Result(ctx context.Context, q extension.Queryer) (*refread.Result, error) {
	result, err := ReadResult(ctx, q, r.ID)
	if err != nil {
		return nil, err
	}
	if result != nil && result.Error != "" {
		return nil, &api.Error{Code: api.CodeNotFound, Message: "read " + r.Ref + ": " + result.Error, Remedy: "check that the ref has been pushed to " + r.URL}
	}
	return result, nil
}

// Forget deletes the request and its result. After a failure, a later request does that.
func (r Read) Forget(ctx context.Context, q extension.Queryer) {
	_ = q.QueryRow(context.WithoutCancel(ctx), `SELECT catalogue.request_forget_ref_read($1)`, r.ID).Scan(nil)
}

// ReadTimeoutError reports that a [Read] has had no result for [refread.Timeout].
func ReadTimeoutError() error {
	return &api.Error{Code: api.CodeConflict, Message: "the catalogue did not read the ref in time", Remedy: "check it with mesh doctor, and try again"}
}
