# Tables WITH COMPACT STORAGE: what may be in them, how rows exist, and what drivers are told.

== what may be together
CREATE TABLE x1 (k int PRIMARY KEY) WITH COMPACT STORAGE
CREATE TABLE x2 (k int, c int, v int, w int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE
CREATE TABLE x3 (k int PRIMARY KEY, v set<int>) WITH COMPACT STORAGE
CREATE TABLE x4 (k int, c int, s int static, PRIMARY KEY (k, c)) WITH COMPACT STORAGE
CREATE TABLE x5 (k int PRIMARY KEY, s int static) WITH COMPACT STORAGE
CREATE TABLE x6 (k int, v int, w counter, PRIMARY KEY (k)) WITH COMPACT STORAGE
CREATE TABLE s (k int PRIMARY KEY, a int, b text) WITH COMPACT STORAGE
CREATE TABLE d (k int, c int, v text, PRIMARY KEY (k, c)) WITH COMPACT STORAGE AND CLUSTERING ORDER BY (c DESC)
CREATE TABLE m (k int, c int, e int, v text, PRIMARY KEY (k, c, e)) WITH comment = 'x' AND COMPACT STORAGE
CREATE TABLE n (k int, c int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE
CREATE TABLE f (k int PRIMARY KEY, v frozen<set<int>>, value int, column1 text) WITH COMPACT STORAGE
CREATE TABLE counts (k int PRIMARY KEY, a counter, b counter) WITH COMPACT STORAGE
CREATE TABLE hits (k int, c text, n counter, PRIMARY KEY (k, c)) WITH COMPACT STORAGE
SELECT table_name, flags FROM system_schema.tables WHERE keyspace_name = 'corpus'
SELECT table_name, column_name, kind, position, clustering_order, type FROM system_schema.columns WHERE keyspace_name = 'corpus'

== a row exists while one of its values does
INSERT INTO s (k, a) VALUES (1, 1)
INSERT INTO s (k) VALUES (2)
INSERT INTO s (k, a) VALUES (3, null)
SELECT * FROM s
SELECT k, value FROM s
SELECT column1 FROM s
SELECT DISTINCT k FROM s
SELECT DISTINCT k, a FROM s
UPDATE s SET a = null WHERE k = 1
SELECT * FROM s
SELECT k FROM s WHERE k = 1
INSERT INTO s (k, a, b) VALUES (4, 1, 'b')
SELECT * FROM s WHERE a = 1 ALLOW FILTERING
SELECT * FROM s WHERE a = 1
SELECT k, b FROM s WHERE k IN (1, 4)
SELECT count(*) FROM s
INSERT INTO s (k, a) VALUES (4, 9) IF NOT EXISTS
INSERT INTO s (k, a) VALUES (5, 9) IF NOT EXISTS
UPDATE s SET a = 3 WHERE k = 5 IF a = 9
UPDATE s SET a = 3 WHERE k = 5 IF b = 'r'
UPDATE s SET a = 3 WHERE k = 6 IF EXISTS
DELETE a FROM s WHERE k = 5
DELETE FROM s WHERE k = 4
SELECT * FROM s
SELECT JSON * FROM s
CREATE TABLE j (k int PRIMARY KEY, a int) WITH COMPACT STORAGE
INSERT INTO j JSON '{"k": 7, "a": 5}'

== one value for each row
INSERT INTO d (k, c) VALUES (1, 1)
INSERT INTO d (k, c, v) VALUES (1, 2, 'a')
INSERT INTO d (k, v) VALUES (1, 'a')
UPDATE d SET v = 'c' WHERE k = 1 AND c = 3
SELECT * FROM d
SELECT * FROM d WHERE k = 1 AND c > 2
UPDATE d SET v = null WHERE k = 1 AND c = 3
SELECT * FROM d
DELETE FROM d WHERE k = 1 AND c = 2
SELECT * FROM d
CREATE TABLE t (k int, c text, v text, PRIMARY KEY (k, c)) WITH COMPACT STORAGE
INSERT INTO t (k, c, v) VALUES (1, '', 'a')

== several clustering columns
INSERT INTO m (k, c, e, v) VALUES (1, 1, 1, 'b')
INSERT INTO m (k, c, e, v) VALUES (1, 1, 2, 'c')
INSERT INTO m (k, c, e, v) VALUES (1, 2, 1, 'd')
SELECT * FROM m WHERE k = 1 AND c = 1
DELETE FROM m WHERE k = 1 AND c = 1
SELECT * FROM m

== rows without a value
INSERT INTO n (k, c) VALUES (1, 1)
INSERT INTO n (k, c) VALUES (1, 2)
SELECT * FROM n
UPDATE n SET value = 0x WHERE k = 1 AND c = 2
DELETE FROM n WHERE k = 1 AND c = 1
SELECT * FROM n

== counters
UPDATE counts SET a = a + 1 WHERE k = 1
SELECT * FROM counts
UPDATE hits SET n = n + 2 WHERE k = 1 AND c = 'a'
SELECT * FROM hits

== changes
CREATE TABLE p (k int PRIMARY KEY)
ALTER TABLE s ADD z int
ALTER TABLE s ADD IF NOT EXISTS a int
ALTER TABLE s DROP b
ALTER TABLE d RENAME c TO cx
ALTER TABLE s RENAME k TO kx
ALTER TABLE s RENAME column1 TO cx
ALTER TABLE s WITH comment = 'x'
SELECT * FROM s
SELECT * FROM d

== a row may have only the first of its clustering columns
CREATE TABLE shelves (room int, rack int, board int, item text, PRIMARY KEY (room, rack, board)) WITH COMPACT STORAGE
INSERT INTO shelves (room, rack, item) VALUES (1, 2, 'ladder')
INSERT INTO shelves (room, rack, board, item) VALUES (1, 2, 3, 'book')
UPDATE shelves SET item = 'lamp' WHERE room = 1 AND rack = 4
INSERT INTO shelves (room, board, item) VALUES (1, 2, 'none')
INSERT INTO shelves (room, item) VALUES (1, 'none')
@page 1
SELECT * FROM shelves
SELECT * FROM shelves WHERE room = 1 AND rack = 2 AND board < 9
SELECT * FROM shelves WHERE room = 1 ORDER BY rack DESC
DELETE FROM shelves WHERE room = 1 AND rack = 2
SELECT * FROM shelves
