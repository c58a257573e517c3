package dns01

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/install/external"
)

// route53 uses an access key that allows ListHostedZonesByName, ListResourceRecordSets, ChangeResourceRecordSets and GetChange.
type route53 struct{ endpoint, accessKey, secretKey string }

func newRoute53(credentials string) (_ provider, secret string, err error) {
	p := &route53{endpoint: "https://route53.amazonaws.com/2013-04-01"}
	p.accessKey, p.secretKey, err = external.ParseS3Credentials(credentials)
	return p, p.secretKey, err
}

type (
	recordSet struct {
		Name    string
		Type    string
		TTL     int
		Records []recordValue `xml:"ResourceRecords>ResourceRecord"`
	}
	recordValue     struct{ Value string }
	recordSetChange struct {
		Action string
		Set    recordSet `xml:"ResourceRecordSet"`
	}
	changeBatch struct {
		XMLName xml.Name          `xml:"https://route53.amazonaws.com/doc/2013-04-01/ ChangeResourceRecordSetsRequest"`
		Changes []recordSetChange `xml:"ChangeBatch>Changes>Change"`
	}
	changeInfo struct {
		ID     string `xml:"ChangeInfo>Id"`
		Status string `xml:"ChangeInfo>Status"`
	}
)

// route53Error is either of the API's two error documents.
type route53Error struct {
	XMLName  xml.Name
	Code     string `xml:"Error>Code"`
	Message  string `xml:"Error>Message"`
	Conflict string `xml:"Messages>Message"`
	status   int
}

func (e *route53Error) Error() string {
	return fmt.Sprintf("status %d: %s %s%s", e.status, e.Code, e.Message, e.Conflict)
}

// retryOn returns a policy that repeats a call after errors with the given codes.
func retryOn(codes ...string) backoff.Policy {
	return backoff.Policy{Delay: 250 * time.Millisecond, MaxDelay: 4 * time.Second, Attempts: 5, Retryable: func(err error) bool {
		failure, ok := errors.AsType[*route53Error](err)
		return ok && slices.Contains(codes, failure.Code)
	}}
}

func (p *route53) lookUpZone(ctx context.Context, name string) (string, error) {
	var out struct {
		Zones []struct {
			ID      string `xml:"Id"`
			Name    string
			Private bool `xml:"Config>PrivateZone"`
		} `xml:"HostedZones>HostedZone"`
	}
	err := p.call(ctx, http.MethodGet, "/hostedzonesbyname?dnsname="+url.QueryEscape(name), nil, &out)
	for _, z := range out.Zones { // the name only selects where the list starts
		if z.Name == name+"." && !z.Private {
			return path.Base(z.ID), err
		}
	}
	return "", err
}

// add waits for the change to reach every location. Route 53's name servers are anycast, so asking them shows only the nearest.
func (p *route53) add(ctx context.Context, z zone, r record) error {
	change, err := p.setValue(ctx, z, r, true)
	if err != nil || change.ID == "" {
		return err
	}
	errPending := errors.New("the change has not reached all name servers in time")
	policy := polling
	policy.Retryable = func(err error) bool { return errors.Is(err, errPending) }
	return backoff.Retry(ctx, policy, func() error {
		if err := p.call(ctx, http.MethodGet, "/change/"+path.Base(change.ID), nil, &change); err != nil || change.Status == "INSYNC" {
			return err
		}
		return errPending
	})
}

func (p *route53) remove(ctx context.Context, z zone, r record) error {
	_, err := p.setValue(ctx, z, r, false)
	return err
}

// setValue adds or removes one value, although the API can only replace all of a name's. It deletes the old set and
// creates the new one in one batch, which fails if another order has changed the set since it was read.
func (p *route53) setValue(ctx context.Context, z zone, r record, present bool) (changeInfo, error) {
	value := recordValue{strconv.Quote(r.value)}
	return backoff.RetryValue(ctx, retryOn("InvalidChangeBatch"), func() (change changeInfo, _ error) {
		old, err := p.readSet(ctx, z, r.name)
		if err != nil || slices.Contains(old.Records, value) == present {
			return change, err
		}
		updated := old
		updated.Records = slices.DeleteFunc(slices.Clone(old.Records), func(v recordValue) bool { return v == value })
		if present {
			updated.Records = append(updated.Records, value)
		}
		changes := slices.DeleteFunc([]recordSetChange{{"DELETE", old}, {"CREATE", updated}}, func(c recordSetChange) bool { return len(c.Set.Records) == 0 })
		body, err := xml.Marshal(changeBatch{Changes: changes})
		if err == nil {
			err = p.call(ctx, http.MethodPost, "/hostedzone/"+z.id+"/rrset", body, &change)
		}
		return change, err
	})
}

// readSet returns a name's TXT records, which may be none.
func (p *route53) readSet(ctx context.Context, z zone, name string) (recordSet, error) {
	var out struct {
		First recordSet `xml:"ResourceRecordSets>ResourceRecordSet"`
	}
	query := url.Values{"name": {name}, "type": {"TXT"}, "maxitems": {"1"}}
	err := p.call(ctx, http.MethodGet, "/hostedzone/"+z.id+"/rrset?"+query.Encode(), nil, &out)
	if out.First.Name != name+"." || out.First.Type != "TXT" {
		return recordSet{Name: name + ".", Type: "TXT", TTL: recordTTL}, err
	}
	return out.First, err
}

func (p *route53) call(ctx context.Context, method, resource string, in []byte, out any) error {
	return backoff.Retry(ctx, retryOn("Throttling", "PriorRequestNotComplete"), func() error {
		request, err := http.NewRequestWithContext(ctx, method, p.endpoint+resource, bytes.NewReader(in))
		if err != nil {
			return err
		}
		sum := sha256.Sum256(in)
		request.Header.Set("X-Amz-Content-Sha256", hex.EncodeToString(sum[:]))
		request.Header.Set("Content-Type", "application/xml")
		status, body, err := send(signer.SignV4WithServiceType(*request, p.accessKey, p.secretKey, "", "us-east-1", "route53"))
		if err != nil {
			return err
		}
		if status == http.StatusOK {
			return xml.Unmarshal(body, out)
		}
		failure := &route53Error{status: status}
		if xml.Unmarshal(body, failure) == nil && failure.Code == "" {
			failure.Code = failure.XMLName.Local
		}
		return failure
	})
}
