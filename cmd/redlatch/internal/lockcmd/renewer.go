package lockcmd

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/child"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/diagnose"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/flags"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/process"
	"github.com/redlatch/redlatch/lease"
)

// renewerRequest configures a renewer, the background process that renews a lock for acquire
// --for-pid. It is sent on standard input because other processes can see arguments and variables.
type renewerRequest struct {
	Store     string
	Namespace string
	Name      string
	Token     string
	TTL       time.Duration
	PID       int
}

// ready is the renewer's response on success. Any other response is an error message.
const ready = "ready"

// maxResponse limits the renewer's response, in bytes.
const maxResponse = 4096

// startRenewer starts a renewer and waits until it is renewing the lock.
func startRenewer(a *app.App, store *app.Store, held *redlatch.Held, o *acquireOptions) (pid int, err error) {
	request, err := json.Marshal(renewerRequest{
		Store: store.URL, Namespace: strings.TrimSuffix(store.Namespace, "/"), Name: held.Name(), Token: held.Token(), TTL: o.ttl, PID: o.forPID,
	})
	if err != nil {
		return 0, err
	}
	self, err := child.Executable()
	if err != nil {
		return 0, renewerFailed(err)
	}
	cmd := exec.Command(self, "keep")
	cmd.Stdin = strings.NewReader(string(request))
	if console.IsTerminal(os.Stderr) { // an inherited pipe would stay open until the renewer exits
		cmd.Stderr = os.Stderr
	}
	cmd.SysProcAttr = process.DetachAttr()
	response, childEnd, err := os.Pipe()
	if err != nil {
		return 0, renewerFailed(err)
	}
	defer response.Close()
	cmd.Stdout = childEnd
	err = cmd.Start()
	_ = childEnd.Close()
	if err != nil {
		return 0, renewerFailed(err)
	}
	_ = response.SetReadDeadline(time.Now().Add(app.QueryTimeout))
	reply, err := io.ReadAll(io.LimitReader(response, maxResponse))
	if string(reply) == ready && err == nil {
		pid = cmd.Process.Pid
		return pid, cmd.Process.Release()
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	if err == nil {
		err = errors.New(string(reply))
	}
	return 0, renewerFailed(err)
}

func renewerFailed(err error) *exit.Error {
	return &exit.Error{Code: exit.Internal, Kind: exit.KindInternal, Message: "the background renewal process failed to start: " + err.Error()}
}

// Keep returns the hidden command that runs a renewer.
func Keep(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:         "keep",
		Hidden:      true,
		Short:       "renew a lock on behalf of redlatch acquire --for-pid",
		Args:        flags.NoArgs,
		Annotations: map[string]string{app.NoConfigKey: "receives its settings on standard input"},
		RunE: func(*cobra.Command, []string) error {
			var request renewerRequest
			if err := json.NewDecoder(os.Stdin).Decode(&request); err != nil {
				return exit.Usagef("keep is an internal command, started by acquire --for-pid")
			}
			return keep(a, request)
		},
	}
}

func keep(a *app.App, request renewerRequest) error {
	a.Detached = true
	a.HideToken(request.Token)
	err := renewUntilExit(a, request)
	if err != nil {
		f := diagnose.Explain(err)
		_, _ = os.Stdout.WriteString(a.Redact(f.Message)) // read only during startup
	}
	return err
}

func renewUntilExit(a *app.App, request renewerRequest) error {
	ended, err := process.Watch(request.PID)
	if err != nil {
		return err
	}
	store, err := a.OpenURL(request.Store, request.Namespace)
	if err != nil {
		return err
	}
	defer store.Shutdown()
	locks, err := store.Locker(redlatch.Config{})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), app.QueryTimeout)
	defer cancel()
	held, err := locks.Resume(ctx, request.Name, request.Token, redlatch.Options{TTL: request.TTL})
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, process.FatalSignals...) // release the lock on termination
	if _, err := os.Stdout.WriteString(ready); err != nil {
		return held.Unlock()
	}
	_ = os.Stdout.Close() // ends the response
	select {
	case <-ended:
	case <-signals:
	case <-held.Context().Done():
		if lost, ok := errors.AsType[*redlatch.LostError](context.Cause(held.Context())); ok {
			a.Warnf("%s is no longer held for process %d: %s", lease.Printable(request.Name), request.PID, lost.Loss.String())
		}
		return nil // released by its user, most likely
	}
	return held.Unlock()
}
