== definitions that are refused
CREATE TABLE t (k int, c int, v vector<float, 2>, e vector<float, 2>, d vector<float, 2>, bare vector<float, 2>, i vector<int, 2>,
  one vector<float, 1>, kind text, n int, plain int, PRIMARY KEY (k, c))
CREATE INDEX ON t (i) USING 'sai'
CREATE INDEX ON t (one) USING 'sai'
CREATE INDEX ON t (v) USING 'sai' WITH OPTIONS = {'similarity_function': 'manhattan'}
CREATE INDEX ON t (v) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}

== the three similarity functions
CREATE INDEX ON t (v) USING 'sai'
CREATE CUSTOM INDEX ON t (e) USING 'StorageAttachedIndex' WITH OPTIONS = {'similarity_function': 'EUCLIDEAN'}
CREATE INDEX ON t (d) USING 'sai' WITH OPTIONS = {'similarity_function': 'dot_product'}
CREATE INDEX ON t (kind) USING 'sai'
CREATE INDEX ON t (n) USING 'sai'
INSERT INTO t (k, c, v, e, d, kind, n) VALUES (1, 1, [1, 0], [1, 0], [1, 0], 'a', 1)
INSERT INTO t (k, c, v, e, d, kind, n) VALUES (1, 2, [0, 1], [0, 1], [0, 1], 'b', 2)
INSERT INTO t (k, c, v, e, d, kind, n) VALUES (2, 1, [8, 3], [8, 3], [0.8, 0.6], 'a', 3)
INSERT INTO t (k, c, v, e, d, kind, n) VALUES (3, 1, [-1, 0], [-1, 0], [-1, 0], 'b', 4)
INSERT INTO t (k, c, kind) VALUES (4, 1, 'a')
SELECT k, c FROM t ORDER BY v ANN OF [1, 0.3] LIMIT 10
SELECT k, c FROM t ORDER BY e ANN OF [1, 0.3] LIMIT 3
SELECT k, c FROM t ORDER BY d ANN OF [0.6, 0.8] LIMIT 2
SELECT k, similarity_cosine(v, [1, 0]) FROM t ORDER BY v ANN OF [1, 0] LIMIT 1
SELECT JSON k, v FROM t ORDER BY v ANN OF [1, 0] ASC LIMIT 1
@bind 3f80000000000000 00000002
SELECT k, c FROM t ORDER BY v ANN OF ? LIMIT ?
@page 1
SELECT k, c FROM t ORDER BY v ANN OF [1, 0.3] LIMIT 3

== with conditions
SELECT k, c FROM t WHERE kind = 'b' ORDER BY v ANN OF [1, 0.3] LIMIT 1
SELECT k, c FROM t WHERE kind = 'a' AND n < 3 ORDER BY v ANN OF [1, 0.3] LIMIT 5
SELECT k, c FROM t WHERE k = 1 ORDER BY v ANN OF [0.1, 1] LIMIT 5
SELECT k, c FROM t WHERE k = 1 AND c > 1 ORDER BY v ANN OF [1, 0] LIMIT 5
SELECT k, c FROM t WHERE token(k) > token(1) ORDER BY v ANN OF [1, 0] LIMIT 5
SELECT k, c FROM t WHERE kind = 'none' ORDER BY v ANN OF [1, 0] LIMIT 5

== after changes
UPDATE t SET v = [-1, -1] WHERE k = 2 AND c = 1
DELETE v FROM t WHERE k = 1 AND c = 2
DELETE FROM t WHERE k = 3
SELECT k, c FROM t ORDER BY v ANN OF [1, 0.3] LIMIT 10

== statements that are refused
SELECT k FROM t ORDER BY v ANN OF [1, 0]
SELECT k FROM t ORDER BY v ANN OF [1, 0] LIMIT 1001
SELECT k FROM t ORDER BY v ANN OF [1, 0] DESC LIMIT 1
SELECT k FROM t ORDER BY v ANN OF [1, 0, 0] LIMIT 1
SELECT k FROM t ORDER BY v ANN OF [0, 0] LIMIT 1
SELECT k FROM t ORDER BY v ANN OF [NaN, 0] LIMIT 1
SELECT k FROM t ORDER BY v ANN OF null LIMIT 1
SELECT k FROM t ORDER BY bare ANN OF [1, 0] LIMIT 1
SELECT k FROM t ORDER BY n ANN OF 1 LIMIT 1
SELECT k FROM t ORDER BY nothing ANN OF [1, 0] LIMIT 1
SELECT k FROM t ORDER BY v ANN OF [1, 0], e ANN OF [1, 0] LIMIT 1
SELECT k FROM t WHERE k = 1 ORDER BY v ANN OF [1, 0], c LIMIT 1
SELECT count(*) FROM t ORDER BY v ANN OF [1, 0] LIMIT 1
SELECT k FROM t ORDER BY v ANN OF [1, 0] PER PARTITION LIMIT 1 LIMIT 1
SELECT k FROM t WHERE plain = 1 ORDER BY v ANN OF [1, 0] LIMIT 1
SELECT k FROM t WHERE k IN (1, 2) ORDER BY v ANN OF [1, 0] LIMIT 1
SELECT k FROM t WHERE v = [1, 0]
INSERT INTO t (k, c, v) VALUES (9, 9, [0, 0])
INSERT INTO t (k, c, e) VALUES (9, 9, [NaN, 0])
INSERT INTO t (k, c, e) VALUES (9, 9, [Infinity, 0])
INSERT INTO t (k, c, e) VALUES (9, 9, [0, 0])
DESCRIBE INDEX t_e_idx
