== definitions that are refused
CREATE TABLE t (k int, c text, name text, city text, words text, n int, at bigint, plain text, tags set<text>, PRIMARY KEY (k, c))
CREATE TABLE two (a int, b int, v int, PRIMARY KEY ((a, b)))
CREATE CUSTOM INDEX ON two (a) USING 'org.apache.cassandra.index.sasi.SASIIndex'
CREATE CUSTOM INDEX ON t (tags) USING 'org.apache.cassandra.index.sasi.SASIIndex'
CREATE CUSTOM INDEX ON t (name) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'mode': 'MIDDLE'}
CREATE CUSTOM INDEX ON t (name) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'mode': 'SPARSE'}
CREATE CUSTOM INDEX ON t (name) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'analyzer_class': 'Nothing'}
CREATE CUSTOM INDEX ON t (n) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.NonTokenizingAnalyzer'}
CREATE CUSTOM INDEX ON t (name) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.NonTokenizingAnalyzer', 'case_sensitive': 'false', 'normalize_lowercase': 'true'}

== prefixes, parts and case
CREATE CUSTOM INDEX ON t (name) USING 'org.apache.cassandra.index.sasi.SASIIndex'
CREATE CUSTOM INDEX ON t (city) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'mode': 'CONTAINS', 'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.NonTokenizingAnalyzer', 'case_sensitive': 'false'}
CREATE CUSTOM INDEX ON t (words) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'mode': 'PREFIX', 'analyzed': 'true', 'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer.DelimiterAnalyzer', 'delimiter': '░'}
CREATE CUSTOM INDEX ON t (n) USING 'org.apache.cassandra.index.sasi.SASIIndex'
CREATE CUSTOM INDEX ON t (at) USING 'org.apache.cassandra.index.sasi.SASIIndex' WITH OPTIONS = {'mode': 'SPARSE'}
CREATE CUSTOM INDEX ON t (c) USING 'org.apache.cassandra.index.sasi.SASIIndex'
INSERT INTO t (k, c, name, city, words, n, at, plain) VALUES (1, 'one', 'Ana', 'Vila Nova', '░error░http=GET░', 1, 10, 'x')
INSERT INTO t (k, c, name, city, words, n, at, plain) VALUES (2, 'only', 'Anabela', 'Évora', '░errors░', 2, 20, 'y')
INSERT INTO t (k, c, name, city, words, n, at, plain) VALUES (3, 'three', 'ana', 'NOVA IORQUE', 'http=PUT', 3, 30, 'x')
INSERT INTO t (k, c, name, city) VALUES (4, 'four', '50%_off', 'a')
SELECT k FROM t WHERE name LIKE 'Ana%'
SELECT k FROM t WHERE name LIKE 'Ana'
SELECT k FROM t WHERE name = 'Ana'
SELECT k FROM t WHERE name LIKE 'A_a%'
SELECT k FROM t WHERE name LIKE '50%_%'
@bind 416e25
SELECT k FROM t WHERE name LIKE ?
SELECT k FROM t WHERE city LIKE '%nova%'
SELECT k FROM t WHERE city LIKE '%NOVA'
SELECT k FROM t WHERE city LIKE 'nova%'
SELECT k FROM t WHERE city LIKE '%a'
SELECT k FROM t WHERE city LIKE '%év%'
SELECT k FROM t WHERE city LIKE 'vila nova'
SELECT k FROM t WHERE city LIKE 'nova'
SELECT k FROM t WHERE city = 'ÉVORA'
SELECT k FROM t WHERE words LIKE 'error'
SELECT k FROM t WHERE words LIKE 'http=%'
SELECT k FROM t WHERE words LIKE 'errors░http=PUT'
SELECT k FROM t WHERE c LIKE 'on%'
SELECT k FROM t WHERE k = 2 AND c LIKE 'on%'
SELECT k FROM t WHERE n > 1 AND n <= 3
SELECT k FROM t WHERE at >= 20
SELECT k FROM t WHERE k = 1 AND c > 'a' AND n >= 1 AND n <= 2
SELECT k FROM t WHERE name LIKE 'Ana%' AND n > 1 ALLOW FILTERING
SELECT k FROM t WHERE name LIKE 'Ana%' AND plain = 'x' ALLOW FILTERING
@page 1
SELECT k FROM t WHERE city LIKE '%o%'
UPDATE t SET name = 'Berta' WHERE k = 1 AND c = 'one'
DELETE FROM t WHERE k = 3
SELECT k FROM t WHERE name LIKE 'Ana%'
SELECT k FROM t WHERE city LIKE '%nova%'

== queries that are refused
SELECT k FROM t WHERE name LIKE '%na'
SELECT k FROM t WHERE name LIKE '%na%'
SELECT k FROM t WHERE name LIKE '%'
SELECT k FROM t WHERE city LIKE '%%'
SELECT k FROM t WHERE name LIKE ''
SELECT k FROM t WHERE name LIKE null
SELECT k FROM t WHERE name > 'A'
SELECT k FROM t WHERE words = 'error'
SELECT k FROM t WHERE n LIKE 1
SELECT k FROM t WHERE plain LIKE 'x%'
SELECT k FROM t WHERE plain LIKE 'x%' ALLOW FILTERING
SELECT k FROM t WHERE name LIKE 'Ana%' AND n > 1
SELECT k FROM t WHERE name LIKE 'A%' AND name LIKE 'An%'
SELECT k FROM t WHERE name LIKE 'A%' AND name = 'Ana'
DELETE FROM t WHERE k = 1 AND c LIKE 'on%'
DESCRIBE INDEX t_name_idx
SELECT index_name, kind, options FROM system_schema.indexes WHERE keyspace_name = 'corpus'
