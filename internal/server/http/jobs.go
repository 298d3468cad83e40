package httpfront

import (
	"net/http"

	"github.com/quirelog/quire/internal/format/view"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

const jobPath = queuePath + "/jobs/{id}"

// jobRoutes returns the routes that inspect and control one job of a queue.
func jobRoutes() []route {
	state := []any{view.Job{}}
	return []route{
		{
			method: http.MethodGet, path: jobPath, access: reads, serve: serveJob(quirev1.JobRequest_ACTION_UNSPECIFIED), responseBodies: state,
			summary: "Get the state of a job: waiting, delayed, leased, dead or done",
		},
		{
			method: http.MethodPost, path: jobPath + "/cancel", access: writes, serve: serveJob(quirev1.JobRequest_ACTION_CANCEL), responseBodies: state,
			summary: "Cancel a job, and end its lease if it has one",
		},
		{
			method: http.MethodPost, path: jobPath + "/run", access: writes, serve: serveJob(quirev1.JobRequest_ACTION_RUN), responseBodies: state,
			summary: "End the delay of a job",
		},
	}
}

func serveJob(action quirev1.JobRequest_Action) func(*request) error {
	return func(q *request) error {
		res, err := q.session.Queues().Job(q.Context(), &quirev1.JobRequest{
			Topic: q.topic, Queue: q.pathValue("queue"), Id: q.pathValue("id"), Action: action,
		})
		if err != nil {
			return err
		}
		return q.writeJSON(view.JobOf(res))
	}
}
