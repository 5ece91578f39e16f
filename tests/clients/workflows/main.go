// Keeps 100 workflows the way Temporal's server does, through gocql 1.7 with Temporal's settings.
//
// A workflow is one row with maps, in the partition of its shard. Each step is a conditional batch
// that also checks the shard's lease and writes a timer's row. Each line of input begins a round of
// steps; the program prints "running" in its middle and "done" at its end, and exits if a row is wrong.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"reflect"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gocql/gocql"
)

const (
	workflows, shards, workers, stepsOfARound = 100, 4, 10, 3
	leaseRow, workflowRow, timerRow           = 0, 1, 2
	where                                     = " WHERE shard = ? AND kind = ? AND workflow = ? AND task = ?"
	waitMax                                   = 2 * time.Minute
)

// state is what a workflow's row holds.
type state struct {
	version    int
	timers     map[string][]byte
	activities map[int][]byte
	signals    []int
}

// stateAt returns the state after so many steps. One workflow in ten has hundreds of activities.
func stateAt(workflow, version int) state {
	s := state{version, map[string][]byte{}, map[int][]byte{}, []int{}}
	for step := 1; step <= version; step++ {
		s.signals = append(s.signals, step)
	}
	if version > 0 {
		s.timers[strconv.Itoa(version)] = []byte(fmt.Sprint(workflow, version))
	}
	for activity := version + 1; workflow%10 == 0 && activity <= 300; activity++ {
		s.activities[activity] = []byte(fmt.Sprintf("%0100d", activity))
	}
	return s
}

// insist repeats a call until it has no error.
func insist(what string, call func() error) {
	deadline := time.Now().Add(waitMax)
	for err := call(); err != nil; err = call() {
		if time.Now().After(deadline) {
			log.Fatalf("%s: %v", what, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// read returns a workflow's version, and exits unless all of its row belongs to that version.
func read(session *gocql.Session, workflow int) int {
	found := stateAt(1, 0)
	insist("read", func() error {
		query := session.Query("SELECT version, timers, activities, signals FROM executions"+where,
			workflow%shards, workflowRow, workflow, 0)
		return query.Scan(&found.version, &found.timers, &found.activities, &found.signals)
	})
	if wanted := stateAt(workflow, found.version); fmt.Sprint(found) != fmt.Sprint(wanted) {
		log.Fatalf("workflow %d is %v instead of %v", workflow, found, wanted)
	}
	return found.version
}

// advance takes one step: a timer fires and another is set, a signal comes, and an activity ends.
func advance(session *gocql.Session, workflow, step int) {
	shard, timer := workflow%shards, strconv.Itoa(step)
	change := func(batch *gocql.Batch, text, condition string, values ...any) {
		last := len(values)
		if condition != "" {
			last--
		}
		bound := append(append(values[:last:last], shard, workflowRow, workflow, 0), values[last:]...)
		batch.Query(text+where+condition, bound...)
	}
	tries, isApplied := 0, false
	insist("step", func() error {
		tries++
		batch := session.NewBatch(gocql.LoggedBatch)
		change(batch, "UPDATE executions SET version = ?", " IF version = ?", step, step-1)
		change(batch, "UPDATE executions SET timers[?] = ?", "", timer, stateAt(workflow, step).timers[timer])
		change(batch, "DELETE timers[?] FROM executions", "", strconv.Itoa(step-1))
		change(batch, "DELETE activities[?] FROM executions", "", step)
		change(batch, "UPDATE executions SET signals = signals + ?", "", []int{step})
		batch.Query("INSERT INTO executions (shard, kind, workflow, task) VALUES (?, ?, ?, ?)",
			shard, timerRow, workflow, step)
		batch.Query("UPDATE executions SET lease = 1"+where+" IF lease = 1", shard, leaseRow, 0, 0)
		applied, rows, err := session.MapExecuteBatchCAS(batch, map[string]any{})
		if isApplied = applied; err != nil {
			return err
		}
		return rows.Close()
	})
	if !isApplied && tries == 1 {
		log.Fatalf("step %d of workflow %d was refused at its first try", step, workflow)
	}
	if version := read(session, workflow); version != step {
		log.Fatalf("workflow %d has version %d after step %d", workflow, version, step)
	}
}

// fireTimers checks that each step since `fired` has left its timer's row, and deletes them as a range.
func fireTimers(session *gocql.Session, workflow, fired, last int) {
	const timers = " FROM executions WHERE shard = ? AND kind = ? AND workflow = ?"
	var found, wanted []int
	for step := fired + 1; step <= last; step++ {
		wanted = append(wanted, step)
	}
	insist("read timers", func() error {
		rows, task := session.Query("SELECT task"+timers, workflow%shards, timerRow, workflow).Iter(), 0
		for found = nil; rows.Scan(&task); {
			found = append(found, task)
		}
		return rows.Close()
	})
	if !reflect.DeepEqual(found, wanted) {
		log.Fatalf("workflow %d has the timers %v instead of %v", workflow, found, wanted)
	}
	insist("fire timers", func() error {
		return session.Query("DELETE"+timers+" AND task <= ?", workflow%shards, timerRow, workflow, last).Exec()
	})
}

func forEachWorkflow(work func(workflow int)) {
	var group sync.WaitGroup
	for worker := range workers {
		group.Go(func() {
			for workflow := worker * workflows / workers; workflow < (worker+1)*workflows/workers; workflow++ {
				work(workflow)
			}
		})
	}
	group.Wait()
}

func connect(port int) *gocql.Session {
	cluster := gocql.NewCluster("127.0.0.1", "127.0.0.2", "127.0.0.3")
	cluster.Port, cluster.ProtoVersion = port, 4
	cluster.Consistency, cluster.SerialConsistency = gocql.LocalQuorum, gocql.LocalSerial
	cluster.PoolConfig.HostSelectionPolicy = gocql.TokenAwareHostPolicy(gocql.RoundRobinHostPolicy())
	cluster.Keyspace = "workflows"
	session, err := cluster.CreateSession()
	if err != nil {
		log.Fatal(err)
	}
	return session
}

func main() {
	port, err := strconv.Atoi(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	session := connect(port)
	create := func(columns string, values ...any) {
		insist("create", func() error {
			text := "INSERT INTO executions (shard, kind, workflow, task, " + columns + " IF NOT EXISTS"
			_, err := session.Query(text, values...).MapScanCAS(map[string]any{})
			return err
		})
	}
	forEachWorkflow(func(workflow int) {
		shard := workflow % shards
		create("lease) VALUES (?, ?, 0, 0, 1)", shard, leaseRow)
		create("version, activities) VALUES (?, ?, ?, 0, 0, ?)",
			shard, workflowRow, workflow, stateAt(workflow, 0).activities)
	})
	for done, input := 0, bufio.NewScanner(os.Stdin); input.Scan(); done += stepsOfARound {
		var begun atomic.Int32
		forEachWorkflow(func(workflow int) {
			if begun.Add(1) == workflows/4 {
				fmt.Println("running")
			}
			for step := done + 1; step <= done+stepsOfARound; step++ {
				advance(session, workflow, step)
			}
			fireTimers(session, workflow, done, done+stepsOfARound)
		})
		fmt.Println("done")
	}
}
