package dns01

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
)

var cloudflareToken = regexp.MustCompile(`^[\w.-]{20,}$`)

// cloudflare uses an API token with the permissions Zone:Read and DNS:Edit.
type cloudflare struct{ endpoint, token string }

func newCloudflare(credentials string) (_ provider, secret string, _ error) {
	token := strings.TrimSpace(credentials)
	if !cloudflareToken.MatchString(token) {
		return nil, "", errors.New("the credentials must be a Cloudflare API token, and nothing else")
	}
	return &cloudflare{"https://api.cloudflare.com/client/v4", token}, token, nil
}

func (p *cloudflare) lookUpZone(ctx context.Context, name string) (string, error) {
	if strings.HasPrefix(name, "_") || !strings.Contains(name, ".") { // not a valid name for a zone there
		return "", nil
	}
	var zones []struct{ ID string }
	if err := p.call(ctx, http.MethodGet, "/zones?name="+url.QueryEscape(name), nil, &zones); err != nil || len(zones) == 0 {
		return "", err
	}
	return zones[0].ID, nil
}

// add accepts a record that an interrupted order has left. The CA then repeats the challenge, and Cloudflare refuses duplicates.
func (p *cloudflare) add(ctx context.Context, z zone, r record) error {
	if ids, err := p.findRecords(ctx, z, r); err != nil || len(ids) > 0 {
		return err
	}
	in := map[string]any{"type": "TXT", "name": r.name, "content": strconv.Quote(r.value), "ttl": recordTTL}
	return p.call(ctx, http.MethodPost, recordsPath(z), in, nil)
}

func (p *cloudflare) remove(ctx context.Context, z zone, r record) error {
	ids, err := p.findRecords(ctx, z, r)
	if err != nil {
		return err
	}
	for _, id := range ids {
		err = errors.Join(err, p.call(ctx, http.MethodDelete, recordsPath(z)+"/"+url.PathEscape(id), nil, nil))
	}
	return err
}

func (p *cloudflare) findRecords(ctx context.Context, z zone, r record) (ids []string, err error) {
	var records []struct{ ID, Content string }
	query := url.Values{"type": {"TXT"}, "name": {r.name}, "content.contains": {r.value}}
	err = p.call(ctx, http.MethodGet, recordsPath(z)+"?"+query.Encode(), nil, &records)
	for _, found := range records {
		if strings.Trim(found.Content, `"`) == r.value {
			ids = append(ids, found.ID)
		}
	}
	return ids, err
}

func recordsPath(z zone) string { return "/zones/" + url.PathEscape(z.id) + "/dns_records" }

// call sends in as JSON, and decodes the response's result into out. Either may be nil.
func (p *cloudflare) call(ctx context.Context, method, path string, in, out any) error {
	var encoded bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&encoded).Encode(in); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, p.endpoint+path, &encoded)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+p.token)
	request.Header.Set("Content-Type", "application/json")
	status, body, err := send(request)
	if err != nil {
		return err
	}
	response := struct {
		Result any
		Errors []struct {
			Code    int
			Message string
		}
	}{Result: out}
	switch err := json.Unmarshal(body, &response); {
	case len(response.Errors) > 0:
		return fmt.Errorf("status %d: %s (code %d)", status, response.Errors[0].Message, response.Errors[0].Code)
	case status != http.StatusOK:
		return fmt.Errorf("status %d", status)
	default:
		return err
	}
}
