package api

import "time"

// AuditListIn requests one page of audit records.
type AuditListIn struct {
	Before   int64  `json:"before,omitempty"`   // only records with a lower number; 0 selects the newest
	Caller   string `json:"caller,omitempty"`   // filter by operator
	Limit    int    `json:"limit,omitempty"`    // default 50, maximum 500
	Resource string `json:"resource,omitempty"` // filter by resource, such as module/shop
}

// AuditListOut lists audit records, newest first.
type AuditListOut struct {
	Records []AuditRecord `json:"records"`
	More    bool          `json:"more,omitempty"` // there are older records
}

// AuditRecord describes one mutating or forbidden API call.
type AuditRecord struct {
	Number    int64     `json:"number"`    // increases with each record
	At        time.Time `json:"at"`        // when the call was made
	Caller    string    `json:"caller"`    // name of the operator
	Method    string    `json:"method"`    // route, such as nodes/cordon
	Resources []string  `json:"resources"` // objects that the call named, such as module/shop
	Outcome   string    `json:"outcome"`   // DONE or FORBIDDEN; a long call has BEGUN, then a record with one of those or FAILED
}

// AuditVerifyIn requests verification of one page of the audit log.
type AuditVerifyIn struct {
	After int64 `json:"after,omitempty"` // record number after which the page starts; 0 for the first page
}

// AuditVerifyOut is the result of verifying one page of the audit log.
type AuditVerifyOut struct {
	Records     int            `json:"records"`     // number of records checked
	Chained     int            `json:"chained"`     // how many of the checked records are protected by the audit log's hash chain
	Checkpoints int            `json:"checkpoints"` // number of hash chain checkpoints checked
	Problems    []AuditProblem `json:"problems"`
	Next        int64          `json:"next,omitempty"` // pass as [AuditVerifyIn.After] to verify the next page; 0 at the end of the log
}

// AuditProblem describes an audit record that failed verification.
type AuditProblem struct {
	Record  int64  `json:"record"` // number of the record
	Message string `json:"message"`
}
