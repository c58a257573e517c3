-- The database from which mysql8.sql was written, with mysqldump --databases --add-drop-database --routines --events.
CREATE DATABASE blog COLLATE utf8mb4_0900_ai_ci;
USE blog;
CREATE TABLE posts (id int AUTO_INCREMENT PRIMARY KEY, title varchar(200), slug varchar(20) COLLATE utf8mb4_0900_bin, tags json, raw blob,
  size int AS (char_length(title)), secret int INVISIBLE, CONSTRAINT titled CHECK (title <> ''));
INSERT INTO posts (title, tags, raw) VALUES ('Zoé', '["a"]', x'00ff275c0a'), ('utf8mb4_0900_ai_ci; DEFINER=`a`@`b`', NULL, NULL);
CREATE VIEW titles AS SELECT title FROM posts;
DELIMITER //
CREATE TRIGGER slugs BEFORE INSERT ON posts FOR EACH ROW BEGIN SET NEW.slug = 'new'; /* it's set */ END//
CREATE FUNCTION titled(t varchar(200)) RETURNS int READS SQL DATA BEGIN RETURN (SELECT count(*) FROM posts WHERE title = t); END//
CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY DO DELETE FROM posts WHERE id < 0//
