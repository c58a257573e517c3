package dashboard

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/events/events"
)

type eventRow struct {
	api.Event
	Tone     tone
	Sentence events.Sentence
}

func eventsPage(r *request) (page, error) {
	in := api.EventListIn{Limit: pageSize, Before: r.Query("before")}
	switch search := r.Query("q"); {
	case strings.Contains(search, "/"):
		in.Subject = search
	case strings.Contains(search, "."):
		in.Types = []string{search}
	default:
		in.Module = search
	}
	out, err := call(r, api.EventList, in)
	if err != nil {
		return page{}, err
	}
	var rows []eventRow
	for _, event := range slices.Backward(out.Events) {
		_, outcome, _ := strings.Cut(event.Type, ".")
		rows = append(rows, eventRow{event, toneOf(outcome), events.Describe(event)})
	}
	return page{template: "events", Title: "Events", Data: struct {
		Rows  []eventRow
		Pager pager
	}{rows, r.cursorPager(out.Older)}}, nil
}

func auditPage(r *request) (page, error) {
	before, err := r.id("before")
	if err != nil {
		return page{}, err
	}
	in := api.AuditListIn{Before: before, Limit: pageSize, Caller: r.Query("q")}
	if strings.Contains(in.Caller, "/") {
		in.Caller, in.Resource = "", in.Caller
	}
	out, err := call(r, api.AuditList, in)
	if err != nil {
		return page{}, err
	}
	var older string
	if out.More {
		older = strconv.FormatInt(out.Records[len(out.Records)-1].Number, 10)
	}
	return page{template: "audit", Title: "Audit log", Data: struct {
		Records []api.AuditRecord
		Pager   pager
	}{out.Records, r.cursorPager(older)}}, nil
}

type batchRow struct {
	api.Batch
	Operation  string
	Approvable bool
}

func approvalsPage(r *request) (page, error) {
	out, err := call(r, api.BatchList, api.None{})
	if err != nil {
		return page{}, err
	}
	var pending, decided []batchRow
	for _, batch := range out.Batches {
		row := batchRow{batch, describeScope(batch.Scope), r.Can(api.BatchApprove.Action) && r.approvalObstacle(batch) == ""}
		if batch.State == api.BatchPending {
			pending = append(pending, row)
		} else {
			decided = append(decided, row)
		}
	}
	rows, pages, err := paginate(r, append(pending, decided...))
	return page{template: "approvals", Title: "Approvals", Data: struct {
		Rows  []batchRow
		Pager pager
	}{rows, pages}}, err
}

func describeScope(scope []api.BatchLeaf) string {
	kinds, nodes := map[string]bool{}, map[string]bool{}
	for _, leaf := range scope {
		kinds[leaf.Kind], nodes[leaf.Subject] = true, true
	}
	return strings.Join(slices.Sorted(maps.Keys(kinds)), ", ") + " on " + listNodes(slices.Collect(maps.Keys(nodes)))
}
