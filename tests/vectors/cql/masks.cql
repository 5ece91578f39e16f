# Without a login everybody may UNMASK, so this file has the definitions alone.
== definitions
CREATE TABLE t (k int MASKED WITH DEFAULT, c text MASKED WITH mask_inner(1, null), s text static MASKED WITH mask_null(),
  a text MASKED WITH system.mask_outer(1, 2, '#'), b int MASKED WITH mask_replace(7), l list<int> MASKED WITH mask_default(), plain text, PRIMARY KEY (k, c))
CREATE TABLE one (k text MASKED WITH mask_replace('hidden') PRIMARY KEY, h blob MASKED WITH mask_hash('MD5'))
INSERT INTO t (k, c, a, b) VALUES (1, 'clear', 'text', 2)
SELECT * FROM t
DESCRIBE TABLE t
DESCRIBE TABLE one
SELECT * FROM system_schema.column_masks WHERE keyspace_name = 'corpus'
ALTER TABLE t ALTER plain MASKED WITH mask_inner(0, 1 + 1)
ALTER TABLE t ALTER a DROP MASKED
ALTER TABLE t ALTER b MASKED WITH DEFAULT
ALTER TABLE t ADD later int MASKED WITH mask_replace(null)
ALTER TABLE t DROP s
ALTER TABLE t ADD s text static
ALTER TABLE t ALTER IF EXISTS nothing MASKED WITH DEFAULT
ALTER TABLE IF EXISTS nothing ALTER a MASKED WITH DEFAULT
SELECT column_name, function_name, function_argument_values FROM system_schema.column_masks WHERE keyspace_name = 'corpus' AND table_name = 't'
CREATE MATERIALIZED VIEW v AS SELECT k, b FROM corpus.t WHERE k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (c, k)
CREATE MATERIALIZED VIEW v AS SELECT k, c, b FROM corpus.t WHERE k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (c, k)
SELECT column_name, function_name FROM system_schema.column_masks WHERE keyspace_name = 'corpus' AND table_name = 'v'

== definitions that are refused
ALTER TABLE t ALTER nothing MASKED WITH DEFAULT
ALTER TABLE t ALTER nothing DROP MASKED
ALTER TABLE t ALTER a MASKED WITH mask_nothing()
ALTER TABLE t ALTER a MASKED WITH to_json()
ALTER TABLE t ALTER a MASKED WITH mask_hash()
ALTER TABLE t ALTER b MASKED WITH mask_inner(1, 1)
ALTER TABLE t ALTER b MASKED WITH mask_replace('text')
ALTER TABLE t ALTER a MASKED WITH mask_inner(1)
ALTER TABLE t ALTER a MASKED WITH mask_default
ALTER TABLE v ALTER b DROP MASKED
CREATE TYPE u (f int MASKED WITH DEFAULT)
